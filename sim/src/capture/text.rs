//! Writes a captured cluster as a scenario, with an assumption for everything that the agents cannot know.
//!
//! An application is assumed to run where it makes calls, with equal load on each host, and instances to share their
//! calls evenly. Calls are not retried and fail their request, and repeated calls to one service are concurrent.

use std::time::{Duration, UNIX_EPOCH};

use super::fetch::Snapshot;
use super::graph::{ApplicationNode, Graph, ServiceNode};
use super::layout::Layout;
use super::policy::Policy;
use super::yaml::{Yaml, host_set, milliseconds, number, percentage, scalar};
use crate::describe::{count, list, percent};
use crate::plan::Shape;

/// A scenario file, and a sentence about its contents.
#[derive(Debug)]
pub struct Captured {
    pub text: String,
    pub summary: String,
}

pub(super) struct Scenario<'c> {
    pub(super) snapshot: &'c Snapshot,
    pub(super) layout: &'c Layout,
    pub(super) graph: &'c Graph<'c>,
    pub(super) policy: &'c Policy,
}

impl Scenario<'_> {
    pub(super) fn captured(&self) -> Captured {
        let (mut yaml, graph) = (Yaml::default(), self.graph);
        self.header(&mut yaml);
        self.hosts(&mut yaml);
        yaml.line(0, "\nservices:");
        (0..graph.services.len()).for_each(|index| self.service(&mut yaml, index));
        if !graph.applications.is_empty() {
            yaml.line(0, "\napplications:");
            graph.applications.iter().for_each(|application| self.application(&mut yaml, application));
        }
        self.callers(&mut yaml);
        self.agent(&mut yaml);
        let contents = format!(
            "Captured {}, {} and {}.",
            count(self.layout.real_hosts() as f64, "host"),
            count(graph.services.len() as f64, "service"),
            count(graph.applications.len() as f64, "application")
        );
        Captured {
            text: yaml.0,
            summary: [contents].into_iter().chain(self.reservations()).collect::<Vec<_>>().join(" "),
        }
    }

    fn header(&self, yaml: &mut Yaml) {
        let coverage = &self.snapshot.hosts.coverage;
        let at = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(coverage.at_ms));
        yaml.comment(0, &format!("Captured at {at} from {}, over at most five minutes.", coverage.describe()));
        yaml.comment(0, "The agents cannot know the values marked \"assumed\". Enter yours, and remove the marks.");
        self.reservations().iter().for_each(|sentence| yaml.comment(0, sentence));
        yaml.line(0, "name: captured\nduration: 120s");
        yaml.noted(0, "faults: []", "breaker-sim what-if supplies its own");
    }

    /// Returns a sentence for each way in which the scenario is less than the cluster.
    fn reservations(&self) -> Vec<String> {
        let (Self { snapshot, layout, graph, .. }, coverage) = (self, &self.snapshot.hosts.coverage);
        let scaled = (layout.scale < 1.0).then(|| {
            let hosts = (layout.hosts() < layout.real_hosts()).then(|| format!(" from {} hosts to {}", layout.real_hosts(), layout.hosts()));
            format!(
                "Scaled down{}: each service has {} of its real calls. Scale the size of a service by that factor, and the \
                 workers of an application as its comment says.",
                hosts.unwrap_or_default(),
                percentage(layout.scale)
            )
        });
        let views = snapshot.services.iter().map(|view| &view.coverage).chain([coverage]);
        let incomplete = views.filter(|it| it.answered < it.hosts || it.truncated > 0).min_by_key(|it| it.answered);
        let incomplete = incomplete.map(|it| format!("Calls may be missing: the figures are from {}.", it.describe()));
        let is_captured = |name: &&String| graph.services.iter().any(|service| service.usual.name == **name);
        let quiet = snapshot.services.iter().map(|view| &view.service).filter(|name| !is_captured(name));
        let left_out: Vec<_> = quiet.chain(&snapshot.left_out).collect();
        let left_out = (!left_out.is_empty()).then(|| format!("Left out, with few or no calls: {}.", list(&left_out)));
        let sick: Vec<_> = graph.services.iter().filter(|it| it.usual.calm_s == 0).map(|it| &it.name).collect();
        let sick =
            (!sick.is_empty()).then(|| format!("In trouble all the time, so without usual figures: {}.", list(&sick)));
        let pool = snapshot.is_pool.then(|| "The other regions of the fleet are left out.".to_owned());
        let guessed: Vec<_> =
            graph.services.iter().filter(|it| !it.usual.are_callers_counted).map(|it| &it.name).collect();
        let guessed = (!guessed.is_empty()).then(|| {
            format!(
                "Some hosts have no recent counts by caller, so the callers' parts are a guess for {}.",
                list(&guessed)
            )
        });
        [scaled, incomplete, guessed, left_out, sick, pool].into_iter().flatten().collect()
    }

    fn hosts(&self, yaml: &mut Yaml) {
        yaml.line(0, "");
        let mut numbers = 0..;
        for (index, zone) in self.layout.zones.iter().enumerate() {
            match &zone.name {
                None => yaml.line(0, &format!("hosts: {}", zone.hosts.len())),
                Some(name) => {
                    if index == 0 {
                        yaml.line(0, "zones:");
                    }
                    yaml.line(1, &format!("{}: {}", scalar(name), zone.hosts.len()));
                }
            }
            for (nodes, host) in zone.hosts.iter().zip(&mut numbers) {
                yaml.comment(1 + usize::from(zone.name.is_some()), &format!("h{host}: {}", list(nodes)));
            }
        }
        yaml.assumed(0, "link: {latency: 1ms}", "");
    }

    fn service(&self, yaml: &mut Yaml, index: usize) {
        let service = &self.graph.services[index];
        let ServiceNode { name, usual, rate, .. } = service;
        let mut facts = vec![format!("{} calls/s", number(*rate))];
        facts.extend((usual.calm_s > 0).then(|| format!("measured over {} s", usual.calm_s)));
        facts.extend(
            (usual.calm_s > 0 && usual.troubled_s > 0)
                .then(|| format!("without {} s of trouble in the cluster", usual.troubled_s)),
        );
        facts.extend((*name != usual.name).then(|| format!("really named {}", usual.name)));
        yaml.noted(1, &format!("{}:", scalar(name)), &facts.join(", "));
        let mut errors = usual.errors;
        if let Some(application) = self.graph.application_of(index) {
            yaml.noted(2, "capacity: 100000/s", "only the load balancer; see applications");
            yaml.line(2, "latency: 1ms");
            errors -= self.per_request(application, |called| called.usual.errors);
        } else {
            Self::backend(yaml, service);
        }
        if errors >= ERRORS_MIN {
            yaml.line(2, &format!("errors: {}", percentage(errors)));
        }
        if let Some(kind) = self.policy.failure_kind(name) {
            yaml.assumed(2, &format!("failure_kind: {}", scalar(&kind)), "the first of the policy's exceptions");
        }
    }

    fn backend(yaml: &mut Yaml, service: &ServiceNode<'_>) {
        let ServiceNode { usual, rate, instances, .. } = service;
        let (mean, spread) = (mean_latency(service), usual.spread.unwrap_or(Shape::default().spread));
        let median = (mean / (spread * spread / 2.0).exp()).max(1e-3);
        let latency = format!("latency: {}", milliseconds(median));
        match usual.mean_latency {
            Some(_) => yaml.line(2, &format!("{latency}\n    spread: {spread:.2}")),
            None => yaml.assumed(2, &latency, "none was measured"),
        }
        let (mean, parts) = (mean.max(median), instances.len().max(1));
        let workers = ((HEADROOM * rate * mean).ceil() as usize).max(WORKERS_MIN).next_multiple_of(parts);
        yaml.assumed(2, &format!("workers: {workers}"), &format!("up to {} calls/s", number(workers as f64 / mean)));
        if !instances.is_empty() {
            let names: Vec<_> = instances.iter().map(|instance| scalar(instance)).collect();
            let some =
                (names.len() < usual.instances.len()).then(|| format!("; these stand for {}", usual.instances.len()));
            yaml.assumed(
                2,
                &format!("instances: [{}]", names.join(", ")),
                &format!("evenly balanced{}", some.unwrap_or_default()),
            );
        }
    }

    fn application(&self, yaml: &mut Yaml, application: &ApplicationNode) {
        let ApplicationNode { name, service, hosts, real_hosts, calls, workers: known } = application;
        let (size, requests) = (hosts.len() as f64, self.requests(application));
        yaml.line(1, &format!("{}:", scalar(name)));
        yaml.line(2, &format!("hosts: {}", host_set(hosts)));
        let waiting = self.per_request(application, mean_latency);
        let own = service.and_then(|own| self.graph.services[own].usual.mean_latency);
        let response = own.unwrap_or(waiting + APPLICATION_LATENCY);
        let workers = ((HEADROOM * requests / size * response).ceil() as usize).max(APPLICATION_WORKERS);
        let load = self.layout.scale * *real_hosts as f64 / size;
        if let Some(known) = *known {
            let workers = (known as f64 * load).round().clamp(known.min(2) as f64, KNOWN_WORKERS_MAX);
            yaml.noted(2, &format!("workers: {workers}"), &format!("the library counts {known} on a real host"));
        } else {
            let scaled = ((load - 1.0).abs() > 0.05).then(|| format!("; enter {} of a real host's", percent(load)));
            yaml.assumed(2, &format!("workers: {workers}"), &format!("threads per host{}", scaled.unwrap_or_default()));
            yaml.noted(2, "declares_workers: off", "its library does not know that number");
        }
        yaml.assumed(2, "queue: 100", "requests that may wait for a thread");
        let latency = format!("latency: {}", milliseconds(response - waiting));
        match own {
            Some(_) => yaml.noted(2, &latency, "without its calls"),
            None => yaml.assumed(2, &latency, "without its calls"),
        }
        if service.is_some() {
            yaml.assumed(2, "eject_after: 10s", "its balancer skips an unreachable host");
        } else {
            let (rate, timeout) = (number(requests / size), (10.0 * response).ceil().max(2.0));
            yaml.assumed(
                2,
                &format!("users: {{rate: {rate}/s, timeout: {timeout}s}}"),
                "per host, the sum of its calls",
            );
        }
        yaml.line(2, "calls:");
        for (called, rate) in calls {
            let amounts = match service {
                None => vec![format!("rate: {}/s", number(rate / size))],
                Some(_) => steps(rate / requests).map(amount).collect(),
            };
            amounts.iter().for_each(|amount| self.call(yaml, 3, *called, amount, "optional: off, "));
        }
    }

    fn callers(&self, yaml: &mut Yaml) {
        if self.graph.callers.is_empty() {
            return;
        }
        yaml.line(0, "");
        yaml.comment(
            0,
            "These callers have no name, or their calls close a cycle or do not follow their requests. They never run out of \
             threads. A program that names itself becomes an application.",
        );
        yaml.line(0, "callers:");
        for caller in &self.graph.callers {
            let amount = format!("rate: {}/s, hosts: {}", number(caller.rate), host_set(&caller.hosts));
            self.call(yaml, 1, caller.service, &amount, "");
        }
    }

    fn call(&self, yaml: &mut Yaml, depth: usize, service: usize, amount: &str, more: &str) {
        let service = &self.graph.services[service];
        let measured = format!("- {{service: {}, {amount},", scalar(&service.name));
        if service.usual.are_callers_counted {
            yaml.line(depth, &measured);
        } else {
            yaml.assumed(depth, &measured, "an agent cannot tell its callers apart");
        }
        let timeout = (10.0 * mean_latency(service)).ceil().max(TIMEOUT_S);
        let blocking = if self.policy.has_timeout(&service.name) { "blocking: off, " } else { "" };
        yaml.assumed(
            depth,
            &format!("   timeout: {timeout}s, retries: 0, {more}{blocking}declares_timeout: off}}"),
            "",
        );
    }

    fn agent(&self, yaml: &mut Yaml) {
        yaml.line(0, "");
        let node = &self.snapshot.hosts.coverage.node;
        yaml.comment(0, &format!("The policy of {node}, without fallbacks and the targets of health checks."));
        if !self.policy.unused.is_empty() {
            yaml.comment(0, &format!("Left out, because they match no service above: {}.", list(&self.policy.unused)));
        }
        yaml.value(0, "agent", &self.policy.document);
    }

    /// Returns the requests per second that reach an application.
    fn requests(&self, application: &ApplicationNode) -> f64 {
        let calls = || application.calls.iter().map(|(_, rate)| rate).sum();
        application.service.map_or_else(calls, |own| self.graph.services[own].rate)
    }

    /// Adds up a figure of the services that an application calls, for its average request.
    fn per_request(&self, application: &ApplicationNode, figure: fn(&ServiceNode<'_>) -> f64) -> f64 {
        let requests = self.requests(application);
        let of = |(called, rate): &(usize, f64)| {
            steps(rate / requests).map(|(share, _)| share).sum::<f64>() * figure(&self.graph.services[*called])
        };
        application.calls.iter().map(of).sum()
    }
}

fn mean_latency(service: &ServiceNode<'_>) -> f64 {
    service.usual.mean_latency.unwrap_or(LATENCY)
}

/// Splits the mean calls per request into those that every request makes, and one that a share of them makes. Each has
/// its share and its fan-out.
fn steps(mean: f64) -> impl Iterator<Item = (f64, usize)> {
    let always = (mean + COUNTING_MARGIN).floor();
    let share = Some(mean - always).filter(|share| always == 0.0 || *share > COUNTING_MARGIN);
    (always > 0.0).then_some((1.0, always as usize)).into_iter().chain(share.map(|share| (share, 1)))
}

fn amount((share, fan_out): (f64, usize)) -> String {
    let fan_out = (fan_out > 1).then(|| format!(", fan_out: {fan_out}"));
    format!("share: {}{}", percentage(share), fan_out.unwrap_or_default())
}

/// The calls into and out of an application are counted on different hosts, so their ratio is not exact.
const COUNTING_MARGIN: f64 = 0.03;

/// A lower error rate is left out.
const ERRORS_MIN: f64 = 1e-4;

/// The assumed capacity, relative to the demand.
const HEADROOM: f64 = 3.0;

const WORKERS_MIN: usize = 4;
const KNOWN_WORKERS_MAX: f64 = 10_000.0;
const APPLICATION_WORKERS: usize = 32;

/// Assumed times, in seconds.
const LATENCY: f64 = 0.02;
const APPLICATION_LATENCY: f64 = 0.005;
const TIMEOUT_S: f64 = 30.0;
