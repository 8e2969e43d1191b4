//! Calls in flight at a trip, probes and throttled calls: every view and metric must agree with the callers' own log.
//! `measurement/eventful.rs` does the same for minutes of other events.

use std::time::Duration;

use breaker_client::wire::{CallReport, HistoryPage, IncidentsPage, Outcome, Phase, Presence, STRETCHES, State};
use breaker_client::{Client, Connector, Options, Permit, Service};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, flush, policy, wait_for};

const PAY: &str = "pay";

/// An application on one host.
struct Caller<'a> {
    agent: &'a Agent,
    client: Client,
    service: Service,
    log: Log,
}

/// What it saw.
#[derive(Clone, Copy, Debug, Default)]
struct Log {
    succeeded: u64,
    failed: u64,
    timed_out: u64,
    throttled: u64,
    ignored: u64,
    rejected: u64,
}

impl Log {
    fn unsuccessful(self) -> u64 {
        self.failed + self.timed_out + self.throttled
    }

    fn ended(self) -> u64 {
        self.succeeded + self.ignored + self.unsuccessful()
    }
}

impl<'a> Caller<'a> {
    fn on(agent: &'a Agent) -> Self {
        let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
        Self { agent, service: client.service(PAY), client, log: Log::default() }
    }

    async fn begin(&mut self) -> Option<Permit<'static>> {
        let permit = self.service.acquire().await.ok().map(Permit::into_owned);
        self.log.rejected += u64::from(permit.is_none());
        permit
    }

    fn end(&mut self, permit: Permit<'_>, call: CallReport) {
        *match call.outcome {
            Outcome::Success => &mut self.log.succeeded,
            Outcome::Timeout => &mut self.log.timed_out,
            Outcome::Throttled => &mut self.log.throttled,
            Outcome::Ignored => &mut self.log.ignored,
            _ => &mut self.log.failed,
        } += 1;
        permit.report(call);
    }

    /// Makes a call if it is allowed, and waits until the agent has heard of it.
    async fn call(&mut self, call: CallReport) {
        if let Some(permit) = self.begin().await {
            self.end(permit, call);
        }
        flush(&self.client).await;
    }

    fn phase(&self) -> Option<Phase> {
        Some(self.agent.service(PAY).cluster?.opening?.phase)
    }

    /// The sum of the series of a metric whose labels contain `label`.
    fn metric(&self, name: &str, label: &str) -> f64 {
        let text = self.agent.http_socket().get("/metrics").send().body;
        let series =
            text.lines().filter(|line| line.starts_with(&format!("breakerd_{name}{{")) && line.contains(label));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    fn assert_own_views(&self, by_override: u64) {
        let log = self.log;
        let status = self.agent.service(PAY);
        assert_eq!((status.granted, status.rejected), (log.ended(), log.rejected), "{log:?}");
        let details = self.agent.ctl(&["--format", "json", "status", PAY]).well().json();
        let kinds = details["services"][0]["failures"].as_array().expect("kinds of failure");
        assert_eq!(
            kinds.iter().filter_map(|kind| kind["calls"].as_u64()).sum::<u64>(),
            log.unsuccessful(),
            "{details}"
        );
        for (name, label, calls) in [
            ("calls_total", "outcome=\"success", log.succeeded),
            ("calls_total", "outcome=\"fail", log.failed),
            ("calls_total", "outcome=\"timeout", log.timed_out),
            ("calls_total", "outcome=\"throttled", log.throttled),
            ("calls_total", "outcome=\"ignored", log.ignored),
            ("not_permitted_calls_total", PAY, log.rejected),
            ("not_permitted_calls_total", "operator", by_override),
        ] {
            assert_eq!(self.metric(name, label).to_string(), calls.to_string(), "{name} {label}");
        }
    }
}

/// Has every caller make `call`, over and over, until `is_done` holds for all.
async fn call_until(callers: &mut [Caller<'_>], call: &CallReport, is_done: impl Fn(&Caller<'_>) -> bool) {
    let began = std::time::Instant::now();
    while !callers.iter().all(&is_done) {
        let seen = || callers.iter().map(|caller| (caller.log, caller.agent.service(PAY))).collect::<Vec<_>>();
        assert!(began.elapsed() < PATIENCE, "{call:?} had no effect: {:?}", seen());
        for caller in &mut *callers {
            caller.call(call.clone()).await;
        }
    }
}

fn history(agent: &Agent) -> HistoryPage {
    serde_json::from_value(agent.ctl(&["--format", "json", "history", PAY]).well().json()).expect("a page of history")
}

fn incidents(agent: &Agent) -> IncidentsPage {
    serde_json::from_value(agent.ctl(&["--format", "json", "incidents", PAY]).well().json()).expect("incidents")
}

/// Healthy traffic of which 3 % is slow. The median and p95 must be those of the fast calls.
async fn be_healthy(callers: &mut [Caller<'_>]) {
    for caller in callers {
        for call in 1..=300 {
            let took = Duration::from_millis(if call % 33 == 0 { 500 } else { 10 });
            let permit = caller.begin().await.expect("the service is healthy");
            caller.end(permit, CallReport::success().took(took));
            if call % 20 == 0 {
                flush(&caller.client).await;
            }
        }
        let status = caller.agent.ctl(&["--format", "json", "status", PAY]).well().json();
        let ms = ["p50_us", "p95_us", "p99_us"]
            .map(|key| status["services"][0]["latency"][key].as_u64().map(|us| us / 1_000));
        assert!(matches!(ms, [Some(9..=10), Some(9..=10), Some(490..=510)]), "{ms:?}");
    }
}

/// An outage with calls in flight at the trip, then probes that fail and probes that are throttled.
async fn fail(callers: &mut [Caller<'_>]) {
    let mut in_flight = Vec::new();
    for (index, caller) in callers.iter_mut().enumerate() {
        for _ in 0..40 {
            in_flight.push((index, caller.begin().await.expect("nothing has failed yet")));
        }
    }
    assert!(in_flight.iter().all(|(_, permit)| permit.lease().is_none()), "the page allowed them");
    call_until(callers, &CallReport::failure("http_503"), |caller| caller.phase() == Some(Phase::HalfOpen)).await;
    for (index, permit) in in_flight {
        callers[index].end(permit, CallReport::of(Outcome::Timeout));
    }
    call_until(callers, &CallReport::of(Outcome::Throttled), |caller| caller.log.throttled > 0).await;
}

#[test]
fn every_view_agrees_with_the_log_of_the_callers() {
    // Neither host trips alone, or the other's recent successes could keep it out of the cluster trip.
    let keys = "failure_threshold: off, sliding_window: {size: 1ms}, ramp: off, adaptive_concurrency: false";
    let mut cluster = Cluster::start(3, &format!("cluster: {{recovery_timeout: 1s}}\n{}", policy(keys)));
    let [a, b, idle] = &mut cluster.agents[..] else { panic!("there are three") };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut callers = runtime.block_on(async { [Caller::on(a), Caller::on(b)] });
    runtime.block_on(be_healthy(&mut callers));
    let stragglers = runtime.block_on(async {
        let mut permits = Vec::new();
        for _ in 0..30 {
            permits.push(callers[0].begin().await.expect("nothing has failed yet"));
            callers[1].call(CallReport::of(Outcome::Ignored)).await;
        }
        permits
    });
    runtime.block_on(fail(&mut callers));

    let logged = callers.each_ref().map(|caller| (caller.log.ended() - caller.log.ignored, caller.log.unsuccessful()));
    wait_for("the figures of each host, with its probes and late timeouts", || {
        let mut peers = idle.service(PAY).peers;
        peers.sort_by(|one, other| one.node.cmp(&other.node));
        let longest = peers.iter().filter_map(|peer| peer.spans.last());
        longest.map(|span| (span.calls.into(), span.failed.into())).eq(logged).then_some(())
    });

    let is_closed = |caller: &Caller<'_>| caller.agent.service(PAY).state == State::Closed;
    runtime.block_on(call_until(&mut callers, &CallReport::success(), is_closed));
    // These calls have outlasted the whole outage. They count, but do not start another one.
    for (index, permit) in stragglers.into_iter().enumerate() {
        callers[0].end(permit, CallReport::of(if index < 25 { Outcome::Timeout } else { Outcome::Success }));
    }
    runtime.block_on(flush(&callers[0].client));
    assert_eq!(callers[0].agent.service(PAY).window.failed, 0);
    let by_outage: u64 = callers.iter().map(|caller| caller.log.rejected).sum();

    a.ctl(&["force-open", PAY]).well();
    let before = callers[0].log.rejected;
    runtime
        .block_on(call_until(&mut callers[..1], &CallReport::success(), |caller| caller.log.rejected == before + 15));
    a.ctl(&["force-close", PAY]).well();

    callers[0].assert_own_views(15);
    callers[1].assert_own_views(0);
    let sum = |count: fn(Log) -> u64| callers.iter().map(|caller| count(caller.log)).sum::<u64>();
    let (ended, unsuccessful) = (sum(Log::ended), sum(Log::unsuccessful));
    for agent in [&*a, &*b, &*idle] {
        let page = wait_for("all hosts to answer", || Some(history(agent)).filter(|page| page.answered == 3));
        let days = page.stretches.iter().filter(|stretch| stretch.lasting_ms == STRETCHES[2].0);
        let all = days.map(|stretch| stretch.figures).reduce(|sum, figures| sum.and(figures)).unwrap();
        assert_eq!((all.calls, all.failed, all.refused), (ended, unsuccessful, by_outage + 15));
        let page = wait_for("all hosts to answer", || Some(incidents(agent)).filter(|page| page.answered == 3));
        let costs: Vec<_> = page.incidents.iter().map(|report| (report.cost.failed, report.cost.refused)).collect();
        assert_eq!(costs, [(0, 15), (unsuccessful, by_outage)], "{page:?}");
    }

    idle.kill();
    wait_for("the dead host to be silent", || {
        a.members().iter().find(|peer| peer.presence == Presence::Silent).map(drop)
    });
    let counted =
        || Some((history(a), incidents(a))).filter(|(history, incidents)| history.answered + incidents.answered == 4);
    let (history, incidents) = wait_for("the other hosts to answer", counted);
    assert_eq!((history.hosts, incidents.hosts), (3, 3));
}
