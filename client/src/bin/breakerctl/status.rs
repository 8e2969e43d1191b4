//! The status of an agent as text: a line about the agent, then a table of its services. Pure.
//!
//! Rates are `-` where they are undefined, never `0%`: they are unknown below the minimum throughput. The reason is the
//! column people came for, so it wraps and the others are cut. What peers say follows the table rather than widening
//! it, for a service may have a hundred of them.
//!
//! `FAILED`, `SLOW` and `CALLS` cover the breaker's window. That window leaves out the failures of a sick instance, so
//! while a service has one, `FAILED` and `CALLS` cover all its calls of the last 10 to 15 s instead.

use breaker_client::summary::drill_notice;
use breaker_client::views::Verdict;
use breaker_client::wire::{
    AgentStatus, Authority, GossipHealth, HostProxy, ProxyKind, ProxyState, Reason, ServiceStatus, State, WithPeers,
};

use super::details::{self, StatusView};
use super::evidence;
use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, count, percent, plural};

/// The whole status. With `peers`, it lists every service that a peer reports, and the reports follow the table.
pub(crate) fn render(seen: &StatusView, peers: WithPeers, screen: Screen) -> String {
    let listed: Vec<&ServiceStatus> = match peers {
        WithPeers::Yes => seen.status.page.services.iter().collect(),
        WithPeers::No => seen.listed().collect(),
    };
    let mut text = agent(seen, screen);
    if listed.is_empty() {
        return text + &screen.sentence("No service has been called through this agent yet.");
    }
    text.push_str(&services(seen, &listed).render(screen));
    let retired = seen.status.page.services.iter().filter(|service| seen.summary(service).is_retired()).count();
    if retired > 0 && peers == WithPeers::No {
        text.push_str(&screen.sentence(&format!("Not listed: {}.", plural(retired as u64, "retired endpoint"))));
    }
    for service in &listed {
        let summary = seen.summary(service);
        let reduced = summary.reduced_instances().iter().filter(|instance| instance.service == service.service);
        text.extend(reduced.map(|instance| screen.sentence(&instance.to_string())));
    }
    let busy = seen.status.workers.iter().filter(|pool| pool.held_percent() >= 50 || pool.waiting > 0);
    text.extend(busy.map(|pool| screen.sentence(&pool.to_string())));
    text.extend(seen.unseen().iter().map(|sentence| screen.inked(sentence, Ink::Warning)));
    for service in listed.iter().filter(|service| peers == WithPeers::Yes && !service.peers.is_empty()) {
        let title = format!("{} on peers, last {}:", service.service, evidence::span_shown(service));
        text.extend(["\n", &screen.sentence(&title), &evidence::peers(service, screen)]);
    }
    text
}

/// The agent in a line, in two where its names are long; and a line for each thing that is wrong with it.
pub(crate) fn agent(seen: &StatusView, screen: Screen) -> String {
    let agent = &seen.status.page.agent;
    let zone = agent.zone.as_ref().map(|zone| format!(" ({zone})")).unwrap_or_default();
    let authority = match agent.authority {
        _ if agent.gossip == GossipHealth::Off => "",
        Authority::Authoritative => "",
        Authority::Accelerate => " (accelerate)",
        Authority::Advisory => " (advisory)",
    };
    let line = screen.sentence(&format!(
        "agent {}{zone} {}, up {}, gossip {}{authority}, {}, {}",
        agent.node,
        agent.version,
        brief(agent.up_ms),
        match agent.gossip {
            GossipHealth::Off => "off",
            GossipHealth::Running => "running",
            GossipHealth::Degraded => "restarting",
        },
        plural(agent.services, "service"),
        plural(agent.connections, "connection"),
    ));
    let drills = seen.status.drills.iter().map(|drill| screen.inked(&drill_notice(drill, &seen.passwd), Ink::Special));
    let alarms = alarms(agent, &seen.status.details.notices, screen);
    [line, alarms, proxies(&seen.status.mesh.proxies, screen)].into_iter().chain(drills).collect()
}

/// Which proxies enforce the agents' decisions, and on which hosts.
fn proxies(proxies: &[HostProxy], screen: Screen) -> String {
    let mut text = String::new();
    for (state, said, ink) in [
        (ProxyState::Obeys, "is enforcing", None),
        (ProxyState::OutOfTouch, "has stopped contacting the agent", Some(Ink::Warning)),
        (ProxyState::Disobeys, "forwards calls that should be rejected", Some(Ink::Bad)),
    ] {
        for kind in [ProxyKind::HaProxy, ProxyKind::Envoy, ProxyKind::Nginx] {
            let hosts = proxies.iter().filter(|proxy| (proxy.proxy, proxy.state) == (kind, state));
            let hosts: Vec<&str> = hosts.map(|proxy| proxy.node.as_str()).collect();
            let where_it_is = match hosts.as_slice() {
                [] => continue,
                [host] => (*host).to_owned(),
                hosts if hosts.len() <= HOSTS_NAMED => hosts.join(", "),
                [first, ..] => format!("{} hosts, including {first}", hosts.len()),
            };
            let line = format!("{} {said} on {where_it_is}", kind.as_str());
            text.push_str(&match ink {
                None => screen.sentence(&line),
                Some(ink) => screen.inked(&line, ink),
            });
        }
    }
    text
}

/// Highlights problems of the agent that make its answers less reliable.
fn alarms(agent: &AgentStatus, notices: &[Reason], screen: Screen) -> String {
    let alarms = [
        (agent.gossip == GossipHealth::Degraded, "GOSSIP RESTARTING: it has failed, so this host decides alone."),
        (agent.deaf, "ISOLATED: fewer than half of the peers are reachable. See `breakerctl members`."),
        (
            agent.sick,
            "HOST UNHEALTHY: calls fail here but succeed elsewhere. The cluster ignores this host. Check its network.",
        ),
    ];
    let said = alarms.into_iter().filter(|(is_so, _)| *is_so).map(|(_, text)| text.to_owned());
    let notices = notices.iter().map(|notice| format!("{}: {}", notice_title(&notice.code), notice.text));
    said.chain(notices).map(|text| screen.inked(&text, Ink::Bad)).collect()
}

/// A notice's code as a title. Codes are stable, so the titles of some differ from them.
fn notice_title(code: &str) -> String {
    match code {
        "seeds_unreached" => "SEEDS UNREACHABLE".to_owned(),
        "state_unsaved" => "STATE NOT SAVED".to_owned(),
        code => code.replace('_', " ").to_uppercase(),
    }
}

fn services(seen: &StatusView, listed: &[&ServiceStatus]) -> Table {
    let columns = vec![
        Column::left("SERVICE", 24),
        Column::left("STATE", 12),
        Column::right("FAILED"),
        Column::right("SLOW"),
        Column::right("CALLS"),
        Column::right("RETRY"),
    ];
    let mut table = Table::new(columns, "WHY");
    for service in listed {
        let above = seen.rejecting_above(service);
        let retry = service.retry_after_ms.or_else(|| above?.retry_after_ms);
        let summary = seen.summary(service);
        let (failed_ppm, calls) = summary.failure_rate();
        table.push(vec![
            service.service.as_str().into(),
            Cell::of_service(&summary),
            percent(failed_ppm).into(),
            percent(service.window.slow_rate_ppm).into(),
            count(calls).into(),
            retry.map_or("-".to_owned(), brief).into(),
            why(seen, service).into(),
        ]);
    }
    table
}

/// The verdict and its progress, then whatever else affects the service's calls, then the agent's reason.
pub(crate) fn why(seen: &StatusView, service: &ServiceStatus) -> String {
    let summary = seen.summary(service);
    let is_troubled =
        summary.verdict().unwrap_or_default() != Verdict::Healthy || summary.open_elsewhere_ms().is_some();
    let reason = match (&service.operator, summary.reason_code()) {
        (Some(operator), _) => operator.reason.clone(),
        (None, Some("operator")) => Some("closed by an operator".to_owned()),
        (None, Some("application_breaker")) => Some("an application's own breaker rejects calls".to_owned()),
        // The verdict and the progress say these already.
        (None, Some("recovery_timeout_over" | "probing_early" | "probe_failed")) => None,
        (None, Some("ramp_over")) if summary.progress().is_some() => None,
        _ if service.is_degraded() => Some("calls are allowed".to_owned()),
        _ if is_troubled && matches!(service.state, State::Closed | State::Ramping) => None,
        _ => service.reason.as_ref().map(|reason| reason.text.clone()),
    };
    let parts = [
        summary.headline(),
        summary.progress(),
        summary.enforcement().filter(|_| !summary.is_restricting()),
        summary.drill.map(|_| "drill running".to_owned()),
        seen.rejecting_above(service)
            .filter(|above| above.state == State::ForcedOpen || summary.health.is_none())
            .map(details::above),
        seen.warning(&service.service),
        summary.is_on_peer_reports().then(|| "reported by peers".to_owned()),
        reason,
        seen.status
            .rate_limits_of(&service.service)
            .pop()
            .filter(|of| of.service == service.service)
            .map(|of| of.brief() + &of.share.map(|share| format!("; this host {share}")).unwrap_or_default()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Most hosts whose names are given in one line.
const HOSTS_NAMED: usize = 3;

#[cfg(test)]
pub(crate) mod tests;
