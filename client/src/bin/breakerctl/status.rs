//! The status of an agent as text: a line about the agent, then a table of its services. Pure.
//!
//! Rates are `-` where they are undefined, never `0%`: they are unknown below the minimum throughput. The reason is the
//! column people came for, so it wraps and the others are cut. What peers say follows the table rather than widening
//! it, for a service may have a hundred of them.

use breaker_client::wire::{
    AgentStatus, Authority, GossipHealth, HostProxy, ProxyKind, ProxyState, Reason, Recovery, ServiceStatus,
};

use super::details::{self, StatusView};
use super::evidence;
use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, count, percent};

/// The whole status; what peers say follows the table, for services that have any.
pub(crate) fn render(seen: &StatusView, screen: Screen) -> String {
    let page = &seen.0.page;
    let mut text = agent(seen, screen);
    if page.services.is_empty() {
        text.push_str("No service has been asked for yet.\n");
        return text;
    }
    text.push_str(&services(seen).render(screen));
    text.extend(seen.unseen().iter().map(|sentence| screen.inked(sentence, Ink::Warning)));
    for service in page.services.iter().filter(|service| !service.peers.is_empty()) {
        let span = evidence::span_shown(service);
        let title = format!("{} by its peers, calls of the last {span}:", service.service);
        text.extend(["\n", &screen.sentence(&title), &evidence::peers(service, screen)]);
    }
    text
}

/// The agent in a line, in two where its names are long; and a line for each thing that is wrong with it.
pub(crate) fn agent(seen: &StatusView, screen: Screen) -> String {
    let agent = &seen.0.page.agent;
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
            GossipHealth::Degraded => "degraded",
        },
        plural(agent.services, "service"),
        plural(agent.connections, "connection"),
    ));
    line + &alarms(agent, &seen.0.details.notices, screen) + &proxies(&seen.0.mesh.proxies, screen)
}

/// Which proxies obey on how many hosts; those that do not, by name.
fn proxies(proxies: &[HostProxy], screen: Screen) -> String {
    let mut text = String::new();
    for (state, said, ink) in [
        (ProxyState::Obeys, "obeys", None),
        (ProxyState::OutOfTouch, "is out of touch", Some(Ink::Warning)),
        (ProxyState::Disobeys, "sends calls that are refused", Some(Ink::Bad)),
    ] {
        for kind in [ProxyKind::HaProxy, ProxyKind::Envoy, ProxyKind::Nginx] {
            let hosts = proxies.iter().filter(|proxy| (proxy.proxy, proxy.state) == (kind, state));
            let hosts: Vec<&str> = hosts.map(|proxy| proxy.node.as_str()).collect();
            let where_it_is = match hosts.as_slice() {
                [] => continue,
                [host] => (*host).to_owned(),
                hosts if hosts.len() <= HOSTS_NAMED => hosts.join(", "),
                [first, ..] => format!("{} hosts, {first} among them", hosts.len()),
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
        (agent.gossip == GossipHealth::Degraded, "DEGRADED: gossip has died and is being started again"),
        (agent.deaf, "DEAF: it hears too few of its peers"),
        (agent.sick, "SICK: services fail here that its peers find well; it counts nowhere. Is its network well?"),
    ];
    let said = alarms.into_iter().filter(|(is_so, _)| *is_so).map(|(_, text)| text.to_owned());
    let notices =
        notices.iter().map(|notice| format!("{}: {}", notice.code.replace('_', " ").to_uppercase(), notice.text));
    said.chain(notices).map(|text| screen.inked(&text, Ink::Bad)).collect()
}

fn services(seen: &StatusView) -> Table {
    let columns = vec![
        Column::left("SERVICE", 24),
        Column::left("STATE", 12),
        Column::right("FAILED", 6),
        Column::right("SLOW", 5),
        Column::right("CALLS", 5),
        Column::right("RETRY", 5),
    ];
    let mut table = Table::new(columns, "WHY");
    for service in &seen.0.page.services {
        let above = seen.refusing_above(service);
        let retry = service.retry_after_ms.or_else(|| above?.retry_after_ms);
        table.push(vec![
            service.service.as_str().into(),
            Cell::of_service(service),
            percent(service.window.failure_rate_ppm).into(),
            percent(service.window.slow_rate_ppm).into(),
            count(service.window.total).into(),
            retry.map_or("-".to_owned(), brief).into(),
            why(seen, service, above).into(),
        ]);
    }
    table
}

/// Builds the reason column: enforcement or a refusing ancestor, recovery, the cluster's opening, and the reason.
fn why(seen: &StatusView, service: &ServiceStatus, above: Option<&ServiceStatus>) -> String {
    let reason = service.reason.as_ref().map(|reason| reason.text.clone());
    let because: Vec<String> = evidence::opening_summary(service).into_iter().chain(reason).collect();
    let said = [
        seen.beside(&service.service).and_then(details::enforcement),
        above.map(details::above),
        seen.warning(&service.service),
        comeback(service),
        Some(because.join(": ")),
    ];
    said.into_iter().flatten().filter(|said| !said.is_empty()).collect::<Vec<_>>().join("; ")
}

/// How a service comes back, if it does.
pub(crate) fn comeback(service: &ServiceStatus) -> Option<String> {
    match service.recovery? {
        Recovery::Waiting { ms: 1.. } if service.is_refused_for_its_checks() => {
            Some("recovering once a health check is good".to_owned())
        }
        other => Some(recovery(other)),
    }
}

/// How it comes back, in plain words: `recovering in 12s`, `probing: 2 of 3 good`, `ramping: 35%, next step in 400ms`.
pub(crate) fn recovery(recovery: Recovery) -> String {
    match recovery {
        Recovery::Waiting { ms: 0 } => "recovering with the next call".to_owned(),
        Recovery::Waiting { ms } => format!("recovering in {}", brief(ms)),
        Recovery::Probing { good, needed } => format!("probing: {good} of {needed} good"),
        Recovery::Ramping { share_ppm: 1_000_000, next_ms } => {
            format!("ramping: all calls go, on probation for {}", brief(next_ms))
        }
        Recovery::Ramping { share_ppm, next_ms: 0 } => {
            format!("ramping: {}, next step when calls have shown how it fares", percent(Some(share_ppm)))
        }
        Recovery::Ramping { share_ppm, next_ms } => {
            format!("ramping: {}, next step in {}", percent(Some(share_ppm)), brief(next_ms))
        }
    }
}

/// Most hosts whose names are given in one line.
const HOSTS_NAMED: usize = 3;

fn plural(n: u64, word: &str) -> String {
    if n == 1 { format!("1 {word}") } else { format!("{n} {word}s") }
}

#[cfg(test)]
mod tests;
