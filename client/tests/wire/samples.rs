//! One or more samples of every message, with every field set to something of its own and every small enum shown whole.
//!
//! The names come from matches without a wildcard: a new variant breaks the build here, and then wants a sample and a
//! line in the golden files.

use breaker_client::wire::{
    Action, AgentStatus, Authority, BaselinePage, BatchEntry, CallReport, CheckedService, ClusterStatus, Cost, Counter,
    Delayed, Deploy, DetailsPage, DigestFlags, DrillHost, DrillReport, DrillState, Entry, Event, EventId, EventsPage,
    Evidence, Failure, FailureCode, FallbackKind, FallbackRule, FallbackUse, Faults, Figures, FirstFailure,
    GossipHealth, Greeting, HistoryPage, Hold, HostProxy, Incident, IncidentReport, IncidentsPage, JudgementStatus,
    KeyChange, KeyStatus, KeyText, KeysPage, KindCount, Known, LatencyPage, LimitExceeded, Located, Member, Mesh,
    OpeningStatus, OpeningStep, Operator, Origin, Outcome, PeerDigest, PeerOpening, Permit, Phase, Pick, Presence,
    ProxyKind, ProxyState, Quantile, Quantiles, Reason, Receipt, RecordedEvent, Recovery, Rejection, Reloaded, Request,
    Response, Retry, Scope, ServiceBaseline, ServiceDetails, ServiceLatency, ServiceStatus, ShareChange, SpanCounts,
    Standing, State, StatusPage, Stretch, Used, Verdict, VersionRange, Waiting, WarningStatus, WindowStatus, WithPeers,
};

pub(crate) fn hellos() -> Vec<(&'static str, [u8; 8])> {
    vec![
        ("client_6_to_6", VersionRange { min: 6, max: 6 }.to_hello()),
        ("client_1_to_515", VersionRange { min: 1, max: 515 }.to_hello()),
        ("agent_welcome_6", Greeting::Welcome { version: 6 }.to_hello()),
        ("agent_no_common_version_6", Greeting::NoCommonVersion { agent_max: 6 }.to_hello()),
        ("agent_full", Greeting::Full.to_hello()),
        ("client_6_to_7", VersionRange { min: 6, max: 7 }.to_hello()),
        ("client_6_to_8", VersionRange { min: 6, max: 8 }.to_hello()),
        ("client_6_to_9", VersionRange { min: 6, max: 9 }.to_hello()),
        ("client_6_to_10", VersionRange { min: 6, max: 10 }.to_hello()),
        ("client_6_to_11", VersionRange { min: 6, max: 11 }.to_hello()),
        ("client_6_to_12", VersionRange { min: 6, max: 12 }.to_hello()),
        ("client_6_to_13", VersionRange { min: 6, max: 13 }.to_hello()),
        ("client_6_to_14", VersionRange { min: 6, max: 14 }.to_hello()),
        ("client_6_to_15", VersionRange { min: 6, max: 15 }.to_hello()),
        ("client_6_to_16", VersionRange { min: 6, max: 16 }.to_hello()),
        ("client_6_to_17", VersionRange { min: 6, max: 17 }.to_hello()),
        ("client_6_to_18", VersionRange { min: 6, max: 18 }.to_hello()),
        ("client_6_to_19", VersionRange { min: 6, max: 19 }.to_hello()),
        ("client_6_to_20", VersionRange { min: 6, max: 20 }.to_hello()),
        ("client_6_to_21", VersionRange { min: 6, max: 21 }.to_hello()),
        ("client_6_to_22", VersionRange { min: 6, max: 22 }.to_hello()),
    ]
}

pub(crate) fn request_name(request: &Request) -> &'static str {
    match request {
        Request::Acquire { .. } => "acquire",
        Request::Report { .. } => "report",
        Request::ReportBatch { .. } => "report_batch",
        Request::Cancel { .. } => "cancel",
        Request::Query { .. } => "query",
        Request::Status { .. } => "status",
        Request::Members => "members",
        Request::Watch => "watch",
        Request::Operate { .. } => "operate",
        Request::Locate { .. } => "locate",
        Request::TellUsed { .. } => "tell_used",
        Request::Fallback { .. } => "fallback",
        Request::Details { .. } => "details",
        Request::TellWaiting { .. } => "tell_waiting",
        Request::Events { .. } => "events",
        Request::Hosts { .. } => "hosts",
        Request::Order { .. } => "order",
        Request::Reload => "reload",
        Request::Log { .. } => "log",
        Request::Keys => "keys",
        Request::ChangeKeys { .. } => "change_keys",
        Request::Past { .. } => "past",
        Request::TellFallbacks { .. } => "tell_fallbacks",
        Request::Mesh { .. } => "mesh",
        Request::Introduce { .. } => "introduce",
        Request::Latency { .. } => "latency",
        Request::Usual { .. } => "usual",
        Request::Incidents { .. } => "incidents",
        Request::Drill { .. } => "drill",
        Request::EndDrill => "end_drill",
        Request::Drills => "drills",
    }
}

pub(crate) const REQUEST_NAMES: [&str; 31] = [
    "acquire",
    "report",
    "report_batch",
    "cancel",
    "query",
    "status",
    "members",
    "watch",
    "operate",
    "locate",
    "tell_used",
    "fallback",
    "details",
    "tell_waiting",
    "events",
    "hosts",
    "order",
    "reload",
    "log",
    "keys",
    "change_keys",
    "past",
    "tell_fallbacks",
    "mesh",
    "introduce",
    "latency",
    "usual",
    "incidents",
    "drill",
    "end_drill",
    "drills",
];

pub(crate) fn response_name(response: &Response) -> &'static str {
    match response {
        Response::Granted(_) => "granted",
        Response::Rejected(_) => "rejected",
        Response::Reported(_) => "reported",
        Response::Verdict(_) => "verdict",
        Response::Status(_) => "status",
        Response::Members(_) => "members",
        Response::Watching => "watching",
        Response::Event(_) => "event",
        Response::Done => "done",
        Response::Failed(_) => "failed",
        Response::Located(_) => "located",
        Response::Fallback(_) => "fallback",
        Response::Details(_) => "details",
        Response::Events(_) => "events",
        Response::Hosts(_) => "hosts",
        Response::Reloaded(_) => "reloaded",
        Response::Keys(_) => "keys",
        Response::Past(_) => "past",
        Response::Mesh(_) => "mesh",
        Response::Latency(_) => "latency",
        Response::Usual(_) => "usual",
        Response::Incidents(_) => "incidents",
        Response::Delayed(_) => "delayed",
        Response::Drills(_) => "drills",
    }
}

pub(crate) const RESPONSE_NAMES: [&str; 24] = [
    "granted",
    "rejected",
    "reported",
    "verdict",
    "status",
    "members",
    "watching",
    "event",
    "done",
    "failed",
    "located",
    "fallback",
    "details",
    "events",
    "hosts",
    "reloaded",
    "keys",
    "past",
    "mesh",
    "latency",
    "usual",
    "incidents",
    "delayed",
    "drills",
];

pub(crate) fn requests() -> Vec<Request> {
    use Outcome::{Cancelled, Failure, Ignored, Success, Throttled, Timeout};
    let of = |outcome| BatchEntry { service: "a".into(), call: CallReport::of(outcome), repeat: 1 };
    let mut requests = vec![
        Request::Acquire { service: "payments".into(), timeout_us: None, hold: Hold::Connection, pick: Pick::Agent },
        Request::Acquire {
            service: "payments/1".into(),
            timeout_us: Some(250_000),
            hold: Hold::Detached,
            pick: Pick::Client,
        },
        Request::Report { permit: 7, call: CallReport::of(Success) },
        Request::Report { permit: u64::MAX, call: told() },
        Request::ReportBatch { entries: vec![] },
        Request::ReportBatch { entries: [Success, Failure, Timeout, Throttled, Ignored, Cancelled].map(of).into() },
        Request::ReportBatch { entries: vec![BatchEntry { service: "b".into(), call: told(), repeat: 1_000_000 }] },
        Request::Cancel { permit: 300 },
        Request::Query { service: "größe".into() },
        Request::Status { service: None, after: None, limit: 100, peers: WithPeers::No },
        Request::Status { service: Some("a".into()), after: Some("b".into()), limit: 70_000, peers: WithPeers::Yes },
        Request::Members,
        Request::Watch,
        Request::Operate {
            service: "a".into(),
            action: Action::ForceOpen,
            for_ms: Some(600_000),
            reason: Some("deploying".into()),
        },
        Request::Locate { service: "payments".into() },
        Request::TellUsed { services: vec![] },
        Request::Fallback { service: "payments".into() },
        Request::TellUsed {
            services: vec![Used { service: "payments".into(), granted: 300, rejected: 7, under_way: 2 }],
        },
    ];
    for action in [Action::Disable, Action::MetricsOnly, Action::ForceClose, Action::Reset] {
        requests.push(Request::Operate { service: "a".into(), action, for_ms: None, reason: None });
    }
    requests.extend([
        Request::Details { service: None, after: Some("a".into()), limit: 300 },
        Request::Details { service: Some("a".into()), after: None, limit: 1 },
        Request::TellWaiting { services: vec![Waiting { service: "a".into(), calls: 2, for_ms: 30_000 }] },
        Request::ReportBatch { entries: vec![of(Outcome::Abandoned)] },
        Request::Events {
            service: Some("a".into()),
            after: Some(EventId { life: 300, number: 7 }),
            within_ms: Some(600_000),
            limit: 100,
        },
        Request::Events { service: None, after: None, within_ms: None, limit: 1 },
        Request::Hosts { service: "a".into() },
        Request::Order {
            service: "a".into(),
            action: Action::ForceOpen,
            for_ms: Some(60_000),
            reason: Some("why".into()),
        },
        Request::Reload,
        Request::Log { filter: "debug".into() },
        Request::Keys,
        Request::ChangeKeys { change: KeyChange::Install { keyring: KeyText("1 a".into()) }, force: false },
        Request::ChangeKeys { change: KeyChange::Use { id: "1".into() }, force: true },
        Request::ChangeKeys { change: KeyChange::Remove { id: "1".into() }, force: false },
        Request::Past { service: Some("a".into()), cluster: true },
        Request::TellFallbacks {
            uses: vec![FallbackUse { service: "a".into(), kind: FallbackKind::Degraded, tried: 2, answered: 1 }],
        },
        Request::Mesh { service: Some("a".into()) },
        Request::Introduce { service: "a".into() },
        Request::Latency { service: Some("a".into()), after: Some("b".into()), limit: 300 },
        Request::Usual { service: None, after: Some("b".into()), limit: 300 },
        Request::Order { service: "a".into(), action: Action::Deploy, for_ms: Some(600_000), reason: None },
        Request::Incidents { service: Some("b".into()), cluster: true },
        Request::Drill { service: "a".into(), faults: faults() },
        Request::EndDrill,
        Request::Drills,
    ]);
    requests
}

pub(crate) fn responses() -> Vec<Response> {
    let mut responses = vec![
        granted(Some(7), Standing::Allowed),
        granted(Some(u64::MAX), Standing::WouldRefuse),
        granted(None, Standing::Untracked),
        Response::Rejected(rejection()),
        Response::Rejected(Rejection { evidence: Evidence::Operator, retry_after_ms: None, ..rejection() }),
        Response::Rejected(Rejection {
            evidence: Evidence::Cluster,
            number: Some(300),
            judged: Some(judgement()),
            ..rejection()
        }),
        Response::Rejected(Rejection { evidence: Evidence::Hearsay, number: Some(1), ..rejection() }),
        Response::Reported(Receipt { counted: 1, dropped: 2, untracked: 300 }),
        Response::Verdict(Verdict::Allowed(Standing::WouldRefuse)),
        Response::Verdict(Verdict::Refused(rejection())),
        Response::Status(StatusPage { agent: agent(), services: vec![], next: None }),
        Response::Status(StatusPage { agent: agent(), services: vec![service()], next: Some("payments".into()) }),
        Response::Status(StatusPage {
            agent: AgentStatus { gossip: GossipHealth::Running, authority: Authority::Accelerate, ..agent() },
            services: vec![
                in_cluster_trip(Phase::Open),
                in_cluster_trip(Phase::HalfOpen),
                in_cluster_trip(Phase::Closed),
            ],
            next: None,
        }),
        Response::Status(StatusPage { agent: agent(), services: recoveries().into(), next: None }),
        Response::Status(StatusPage {
            agent: AgentStatus { gossip: GossipHealth::Off, authority: Authority::Authoritative, ..agent() },
            services: vec![ServiceStatus {
                cluster: Some(ClusterStatus { opening: None, judged: JudgementStatus::default() }),
                peers: vec![],
                ..service()
            }],
            next: None,
        }),
        Response::Members(vec![]),
        Response::Members(members()),
        Response::Watching,
        Response::Event(Event::Exceeded { service: "a".into(), reason: reason() }),
        Response::Event(Event::Missed { events: 300 }),
        Response::Done,
        Response::Fallback(FallbackRule::Off),
        Response::Fallback(FallbackRule::CachedResponse { max_age_ms: 300_000, max_entries: Some(7), max_bytes: None }),
        Response::Fallback(FallbackRule::DefaultValue { json: "[1]".into() }),
        Response::Fallback(FallbackRule::DegradedFunction),
        Response::Fallback(FallbackRule::AlternativeServices { services: vec!["b".into()] }),
        Response::Fallback(FallbackRule::FeatureOff),
        Response::Located(Located { place: 300, tenant: 70_000, timeout_us: Some(250_000), slow_us: None }),
        Response::Located(Located { place: 0, tenant: 1, timeout_us: None, slow_us: Some(1_000_000) }),
    ];
    responses.extend(transitions());
    responses.extend(failures());
    responses.extend(steps());
    responses.extend(shares());
    responses.extend([Response::Details(DetailsPage::default()), Response::Details(details())]);
    let past = RecordedEvent { id: EventId { life: 300, number: 8 }, ago_ms: 5, event: Event::Missed { events: 1 } };
    let page = EventsPage { events: vec![past], missed: 2, upto: EventId { life: 300, number: 9 }, more: true };
    responses.extend([Response::Events(EventsPage::default()), Response::Events(page), Response::Hosts(Vec::new())]);
    let reloaded = Reloaded { changed: vec!["a: 1 -> 2".into()], restart: vec!["b: 1 -> 2".into()] };
    responses.push(Response::Reloaded(reloaded));
    let key = KeyStatus { id: "0000beef".into(), held_by: 2, sealed_by: 0, missing: vec!["c".into()] };
    let figures = Figures::of([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
    let incident = Incident {
        service: "a".into(),
        ago_ms: 5,
        noticed_by: Some("b".into()),
        noticed_ms: Some(2),
        lasted_ms: None,
        recovered: false,
        hosts: 1,
    };
    let report = IncidentReport {
        incident: incident.clone(),
        first_cause: Some("c".into()),
        cost: Cost { failed: 300, refused: 7, spared_ppm: 70_000 },
    };
    let past = HistoryPage {
        hosts: 3,
        answered: 2,
        stretches: vec![Stretch { lasting_ms: 300_000, ago: 1, figures }],
        incidents: vec![incident],
    };
    responses.push(Response::Keys(KeysPage { hosts: 3, keys: vec![key] }));
    responses.push(Response::Past(past));
    let proxy = |proxy, state| HostProxy { node: "a".into(), proxy, state };
    responses.push(Response::Mesh(Mesh {
        proxies: vec![
            proxy(ProxyKind::HaProxy, ProxyState::Obeys),
            proxy(ProxyKind::Envoy, ProxyState::OutOfTouch),
            proxy(ProxyKind::Nginx, ProxyState::Disobeys),
        ],
        checks: vec![CheckedService { service: "b".into(), hosts: 2, failing: 1, wrong: Some("HTTP 500".into()) }],
    }));
    let latency = ServiceLatency {
        service: "b".into(),
        quantiles: Some(Quantiles { p50_us: 5, p95_us: 300, p99_us: 70_000 }),
        warning: Some(WarningStatus { ago_ms: 3, failing: true, first_cause: "a".into() }),
    };
    responses.push(Response::Latency(LatencyPage { services: vec![latency], next: Some("b".into()) }));
    responses.push(Response::Event(Event::Warning {
        service: "b".into(),
        first_cause: "a".into(),
        failing: false,
        over: true,
    }));
    let exceeded = |quantile, is_critical| LimitExceeded { quantile, limit_us: 500_000, took_us: 612_000, is_critical };
    let deploy = Deploy { uid: 7, reason: Some("1.2".into()), ends_in_ms: 600_000 };
    let baseline = ServiceBaseline {
        service: "b".into(),
        failing_ppm: Some(10_000),
        exceeded: Some(exceeded(Quantile::P50, true)),
        deploy: Some(deploy.clone()),
    };
    responses.push(Response::Usual(BaselinePage { services: vec![baseline], next: Some("b".into()) }));
    responses.extend([Quantile::P95, Quantile::P99].map(|quantile| {
        let exceeded = exceeded(quantile, false);
        Response::Event(Event::TooSlow { service: "b".into(), first_cause: "a".into(), exceeded })
    }));
    responses.push(Response::Event(Event::Deploy { service: "b".into(), deploy }));
    responses.push(Response::Incidents(IncidentsPage { hosts: 3, answered: 2, incidents: vec![report] }));
    responses.push(Response::Fallback(FallbackRule::BestService { services: vec!["b".into()] }));
    responses.extend(
        [Ok(permit(Some(7), Standing::Allowed)), Err(rejection())]
            .map(|answer| Response::Delayed(Delayed { wait_us: 300, answer })),
    );
    let host = DrillHost {
        node: "web-1".into(),
        is_drilled: true,
        calls: 300,
        failed: 4,
        refused: 5,
        opened_ms: Some(6),
        back_ms: None,
    };
    let drill = |state| DrillReport {
        number: 70_000,
        service: "a".into(),
        started_on: "web-2".into(),
        uid: Some(0),
        faults: faults(),
        ago_ms: 7,
        state,
        drilled: 1,
        hosts: vec![host.clone()],
    };
    let broken = DrillState::Broken { why: "no".into() };
    let states = [DrillState::Failing, DrillState::Recovering, DrillState::Over, broken];
    responses.push(Response::Drills(states.map(drill).into()));
    responses
}

fn faults() -> Faults {
    Faults { fail_ppm: 300_000, delay_ms: 2_000, hosts_ppm: 100_000, for_ms: 60_000 }
}

fn details() -> DetailsPage {
    let of = |known| ServiceDetails {
        service: "payments".into(),
        known,
        similar: vec!["payment".into()],
        enforced_ppm: 500_000,
        failures: vec![KindCount { kind: "http_503".into(), calls: 300, last_ms: 4, counts: true }],
        first_failure: Some(FirstFailure { node: "web-1".into(), kind: Some("connect".into()), ago_ms: 70_000 }),
        unseen: vec!["timeout".into()],
    };
    DetailsPage {
        notices: vec![reason()],
        services: [Known::Called, Known::Configured, Known::Heard, Known::Unknown].map(of).into(),
        next: Some("payments".into()),
    }
}

fn told() -> CallReport {
    CallReport {
        outcome: Outcome::Failure,
        duration_us: Some(1_500),
        kind: Some("http_503".into()),
        origin: Origin::Host,
    }
}

fn granted(id: Option<u64>, standing: Standing) -> Response {
    Response::Granted(permit(id, standing))
}

fn permit(id: Option<u64>, standing: Standing) -> Permit {
    let retry = if standing == Standing::Allowed { Retry::No } else { Retry::Yes };
    Permit { id, standing, lease_ms: 30_000, timeout_us: id, slow_us: id, retry }
}

fn reason() -> Reason {
    Reason { code: "failure_rate".into(), text: "failure rate 60 % >= 50 %".into() }
}

fn rejection() -> Rejection {
    Rejection {
        service: "payments".into(),
        state: State::Open,
        reason: reason(),
        evidence: Evidence::Own,
        retry_after_ms: Some(12_500),
        number: None,
        judged: None,
    }
}

fn judgement() -> JudgementStatus {
    JudgementStatus {
        trips: true,
        scope: Scope::All,
        span_ms: 256,
        calls: 21,
        failed: 22,
        failed_needed: 23,
        failing_hosts: 24,
        standing_hosts: 25,
        hosts_needed: 26,
        callers: 27,
        first_hand_good: true,
    }
}

fn agent() -> AgentStatus {
    AgentStatus {
        node: "web-1".into(),
        zone: Some("eu-1a".into()),
        version: "0.1.0".into(),
        incarnation: 1_700_000_000_000,
        up_ms: 5_000,
        gossip: GossipHealth::Degraded,
        deaf: true,
        sick: false,
        authority: Authority::Advisory,
        services: 10_000,
        connections: 3,
        counters: vec![Counter { name: "reports_dropped".into(), count: 9 }],
    }
}

fn service() -> ServiceStatus {
    ServiceStatus {
        service: "payments".into(),
        state: State::ForcedOpen,
        since_ms: 1,
        retry_after_ms: Some(2),
        reason: Some(reason()),
        recovery: None,
        operator: Some(Operator { uid: 1_000, reason: Some("why".into()), ends_in_ms: Some(3) }),
        window: WindowStatus {
            total: 4,
            failed: 5,
            slow: 6,
            timeouts: 7,
            consecutive_failures: 8,
            failure_rate_ppm: Some(9),
            slow_rate_ppm: Some(10),
            average_us: Some(11),
        },
        granted: 12,
        rejected: 13,
        would_refuse: 14,
        dropped: 15,
        in_flight: 16,
        cluster: None,
        peers: vec![peer()],
    }
}

fn recoveries() -> [ServiceStatus; 3] {
    [
        Recovery::Waiting { ms: 900 },
        Recovery::Probing { good: 2, needed: 3 },
        Recovery::Ramping { share_ppm: 350_000, next_ms: 400 },
    ]
    .map(|recovery| ServiceStatus { recovery: Some(recovery), ..service() })
}

fn in_cluster_trip(phase: Phase) -> ServiceStatus {
    let evidence = if phase == Phase::Closed { Evidence::Hearsay } else { Evidence::Cluster };
    let ends_in_ms = (phase == Phase::Open).then_some(1_200);
    let opening = OpeningStatus { number: 300, phase, since_ms: 28, ends_in_ms, evidence, entered_by: judgement() };
    let judged = JudgementStatus { trips: false, scope: Scope::Zone, first_hand_good: false, ..judgement() };
    let flags = DigestFlags { standing: true, sick: true, deaf: false, advisory: true, wanted: false };
    let participation = PeerOpening { number: 299, phase, since_ms: 29 };
    let peer = PeerDigest { zone: Some("eu-1b".into()), flags, opening: Some(participation), ..peer() };
    ServiceStatus { cluster: Some(ClusterStatus { opening: Some(opening), judged }), peers: vec![peer], ..service() }
}

fn peer() -> PeerDigest {
    PeerDigest {
        node: "web-2".into(),
        zone: None,
        state: State::HalfOpen,
        since_ms: 17,
        total: 18,
        failed: 19,
        spans: [1, 2, 3, 4, 5, 6, 70_000].map(|calls| SpanCounts { calls, failed: calls / 2 }),
        flags: DigestFlags { standing: false, sick: false, deaf: true, advisory: false, wanted: true },
        opening: None,
        age_ms: 20,
    }
}

fn members() -> Vec<Member> {
    let of = |presence| Member {
        node: "web-2".into(),
        zone: None,
        address: "10.0.0.2:7946".into(),
        incarnation: 2,
        presence,
        heard_ms: (presence != Presence::Myself).then_some(420),
        digests: 1,
    };
    [Presence::Myself, Presence::Live, Presence::Silent, Presence::Left].map(of).into()
}

/// Every state once on either side.
fn transitions() -> impl Iterator<Item = Response> {
    use State::{Closed, Disabled, ForcedOpen, HalfOpen, MetricsOnly, Open, Ramping};
    [
        (Closed, Open),
        (Open, HalfOpen),
        (HalfOpen, Closed),
        (ForcedOpen, Disabled),
        (Disabled, MetricsOnly),
        (MetricsOnly, ForcedOpen),
        (HalfOpen, Ramping),
        (Ramping, Closed),
    ]
    .into_iter()
    .map(|(from, to)| {
        let retry_after_ms = (to == Open).then_some(30_000);
        Response::Event(Event::Transition { service: "a".into(), from, to, reason: reason(), retry_after_ms })
    })
}

/// Every reason for another share.
fn shares() -> impl Iterator<Item = Response> {
    [ShareChange::Borne, ShareChange::Delay, ShareChange::Failures]
        .into_iter()
        .map(|why| Response::Event(Event::Share { service: "a".into(), share_ppm: 350_000, why }))
}

/// Every step of a cluster trip, and every way into one.
fn steps() -> impl Iterator<Item = Response> {
    let entered = |how, from| {
        let evidence = if how == Entry::Adopted { Evidence::Hearsay } else { Evidence::Cluster };
        OpeningStep::Entered { how, from, evidence, judged: judgement() }
    };
    [
        entered(Entry::Started, None),
        entered(Entry::Joined, Some(2)),
        entered(Entry::Adopted, None),
        OpeningStep::Capped { refused: 4, used: 8 },
        OpeningStep::HalfOpen,
        OpeningStep::ProbeClaimed { probe: 1 },
        OpeningStep::ProbeOver { probe: 1, good: true },
        OpeningStep::ProbeOver { probe: 300, good: false },
        OpeningStep::Left { reason: reason() },
    ]
    .into_iter()
    .map(|step| Response::Event(Event::Opening { service: "a".into(), number: 3, step }))
}

fn failures() -> impl Iterator<Item = Response> {
    use FailureCode::{Busy, InvalidArgument, InvalidName, NotPermitted, UnknownPermit, UnknownService};
    [InvalidName, InvalidArgument, UnknownService, UnknownPermit, NotPermitted, Busy]
        .into_iter()
        .map(|code| Response::Failed(Failure { code, text: "no".into() }))
}
