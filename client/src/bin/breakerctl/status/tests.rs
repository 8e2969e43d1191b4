//! The exact tables for plain cases, and the line length for any input.
//!
//! The exact ones are what a user sees, so that a change of layout is a change somebody has looked at; the law about 80
//! columns covers the names, reasons and figures nobody thought of.

use breaker_client::queries::FullStatus;
use breaker_client::views::HostVerdict;
use breaker_client::wire::{
    ClusterStatus, DetailsPage, DigestFlags, Evidence, FirstFailure, HostProxy, JudgementStatus, KindCount, Known,
    Mesh, OpeningStatus, Operator, PeerDigest, PeerOpening, Phase, ProxyKind, ProxyState, Reason, Recovery, Rejection,
    Scope, ServiceDetails, SpanCounts, State, StatusPage, WindowStatus, WithPeers,
};
use proptest::prelude::*;

use super::*;
use crate::screen::Palette;
use crate::status_detail;
use crate::text::width;

fn web() -> AgentStatus {
    AgentStatus {
        node: "web-1".into(),
        zone: Some("eu-1a".into()),
        version: "0.1.0".into(),
        incarnation: 3,
        up_ms: 11_520_000,
        gossip: GossipHealth::Running,
        deaf: false,
        sick: false,
        authority: Authority::Authoritative,
        services: 2,
        connections: 1,
        counters: vec![],
    }
}

fn well(service: &str) -> ServiceStatus {
    ServiceStatus {
        service: service.into(),
        state: State::Closed,
        since_ms: 11_520_000,
        retry_after_ms: None,
        reason: None,
        recovery: None,
        operator: None,
        window: WindowStatus { total: 7, ..WindowStatus::default() },
        granted: 1_200,
        rejected: 0,
        would_refuse: 0,
        dropped: 0,
        in_flight: 1,
        cluster: None,
        peers: vec![],
    }
}

fn failing() -> ServiceStatus {
    let text = "failure rate 60 % >= 50 % (12 of 20 calls)".into();
    ServiceStatus {
        state: State::Open,
        since_ms: 17_500,
        retry_after_ms: Some(12_500),
        reason: Some(Reason { code: "failure_rate".into(), text }),
        window: WindowStatus {
            total: 20,
            failed: 12,
            timeouts: 3,
            consecutive_failures: 4,
            failure_rate_ppm: Some(600_000),
            slow_rate_ppm: Some(5_000),
            average_us: Some(48_000),
            ..WindowStatus::default()
        },
        rejected: 31,
        peers: vec![peer("web-2", DigestFlags::default())],
        ..well("payments")
    }
}

pub(crate) fn peer(node: &str, flags: DigestFlags) -> PeerDigest {
    PeerDigest {
        node: node.into(),
        zone: None,
        state: State::HalfOpen,
        since_ms: 900,
        total: 150,
        failed: 90,
        spans: [0, 0, 4, 30, 150, 150, 150].map(|calls| SpanCounts { calls, failed: calls * 3 / 5 }),
        flags,
        opening: None,
        age_ms: 400,
    }
}

const JUDGED: JudgementStatus = JudgementStatus {
    trips: true,
    scope: Scope::All,
    span_ms: 256,
    calls: 80,
    failed: 61,
    failed_needed: 54,
    failing_hosts: 9,
    standing_hosts: 2,
    hosts_needed: 6,
    callers: 20,
    first_hand_good: false,
};

/// A service in a cluster trip, whose current judgement would no longer trip.
fn in_cluster_trip(phase: Phase, evidence: Evidence) -> ServiceStatus {
    let ends_in_ms = (phase == Phase::Open).then_some(1_200);
    let opening = OpeningStatus { number: 3, phase, since_ms: 800, ends_in_ms, evidence, entered_by: JUDGED };
    let judged = JudgementStatus {
        trips: false,
        scope: Scope::Zone,
        failed: 3,
        failing_hosts: 1,
        standing_hosts: 0,
        callers: 10,
        first_hand_good: true,
        ..JUDGED
    };
    ServiceStatus {
        since_ms: 800,
        retry_after_ms: ends_in_ms,
        recovery: Some(match ends_in_ms {
            Some(ms) => Recovery::Waiting { ms },
            None => Recovery::Probing { good: 2, needed: 3 },
        }),
        cluster: Some(ClusterStatus { opening: Some(opening), judged }),
        reason: Some(Reason { code: "cluster_opened".into(), text: "the cluster finds it failing".into() }),
        ..failing()
    }
}

pub(crate) fn page(services: Vec<ServiceStatus>) -> StatusView {
    let status = FullStatus {
        rate_limits: Vec::new(),
        workers: Vec::new(),
        page: StatusPage { agent: web(), services, next: None },
        details: DetailsPage::default(),
        mesh: Mesh::default(),
        latency: Vec::new(),
        baselines: Vec::new(),
        drills: Vec::new(),
        verdicts: Vec::new(),
        incidents: [],
        refusal: None,
        instances: breaker_client::views::CalledInstances::default(),
    };
    StatusView { status, passwd: "alice:x:1000:1000::/:/bin/sh\n".to_owned() }
}

/// Adds the agent's verdict on a service.
fn judged(
    mut seen: StatusView,
    service: &str,
    verdict: Verdict,
    lasted_ms: Option<u64>,
    progress: Option<&str>,
) -> StatusView {
    let (service, progress) = (service.to_owned(), progress.map(str::to_owned));
    seen.status.verdicts.push(HostVerdict { service, verdict, lasted_ms, progress, ..HostVerdict::default() });
    seen
}

/// A terminal's default width.
pub(crate) const PLAIN: Screen = Screen { palette: Palette::Plain, width: Some(80) };

const ANSI: Screen = Screen { palette: Palette::Ansi, ..PLAIN };

#[test]
fn a_status_is_a_line_about_the_agent_and_a_table() {
    let quiet = ServiceStatus { peers: vec![], ..failing() };
    let seen = judged(page(vec![well("inventory"), quiet]), "payments", Verdict::Down, Some(17_500), None);
    let text = render(&seen, WithPeers::Yes, PLAIN);
    let expected = "\
agent web-1 (eu-1a) 0.1.0, up 3h 12m, gossip running, 2 services, 1 connection
SERVICE    STATE   FAILED  SLOW  CALLS  RETRY  WHY
inventory  closed       -     -      7      -
payments   open       60%  0.5%     20  12.5s  down for 17.5s; failure rate 60 %
                                               >= 50 % (12 of 20 calls)
";
    assert_eq!(text, expected);
}

#[test]
fn peer_reports_follow_the_table() {
    let text = render(&page(vec![failing()]), WithPeers::Yes, PLAIN);
    let expected = "
payments on peers, last 65s:
PEER   ZONE  STATE      CALLS  FAILED    AGE  FLAGS
web-2  -     half-open    150      90  400ms
";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn an_agent_without_services_says_so() {
    assert!(
        render(&page(vec![]), WithPeers::Yes, PLAIN).ends_with("No service has been called through this agent yet.\n")
    );
}

#[test]
fn one_service_is_shown_in_full() {
    let operator = Operator { uid: 1_000, reason: Some("deploying".into()), ends_in_ms: Some(600_000) };
    let service = ServiceStatus { state: State::ForcedOpen, operator: Some(operator), ..failing() };
    let seen = judged(page(vec![]), "payments", Verdict::Overridden, Some(17_500), Some("expires in 10m"));
    let text = status_detail::render(&seen, &service, WithPeers::Yes, PLAIN);
    let expected = "\
agent web-1 (eu-1a) 0.1.0, up 3h 12m, gossip running, 2 services, 1 connection
payments: overridden by alice (uid 1000) 17.5s ago; expires in 10m
  breaker  forced-open for 17.5s
  why      deploying
  rates    failed 60%, slow 0.5%, mean latency 48ms
  window   20 calls, 12 failed (3 timeouts, 4 in a row), 0 slow
  totals   1200 allowed, 31 rejected, 1 in flight, 0 dropped
Peers, last 65s:
PEER   ZONE  STATE      CALLS  FAILED    AGE  FLAGS
web-2  -     half-open    150      90  400ms
";
    assert_eq!(text, expected);
}

#[test]
fn cluster_trip_state_precedes_the_reason() {
    let well =
        ServiceStatus { state: State::Closed, recovery: None, ..in_cluster_trip(Phase::Closed, Evidence::Cluster) };
    let open = in_cluster_trip(Phase::Open, Evidence::Hearsay);
    let probing = ServiceStatus { state: State::HalfOpen, ..in_cluster_trip(Phase::HalfOpen, Evidence::Cluster) };
    let named = |(status, name): (_, &str)| ServiceStatus { service: name.into(), peers: vec![], ..status };
    let seen = page([(well, "accounts"), (open, "payments"), (probing, "shipping")].map(named).into());
    let seen = judged(seen, "accounts", Verdict::Degraded, None, Some("not tripped"));
    let seen = judged(seen, "payments", Verdict::Down, Some(800), Some("next probe in 1.2s"));
    let seen = judged(seen, "shipping", Verdict::Down, Some(800), Some("2 of 3 probes succeeded"));
    let text = render(&seen, WithPeers::Yes, PLAIN);
    let expected = "\
SERVICE   STATE      FAILED  SLOW  CALLS  RETRY  WHY
accounts  closed        60%  0.5%     20      -  degraded; not tripped
payments  open          60%  0.5%     20   1.2s  down for 800ms; next probe in
                                                 1.2s; reported by peers; the
                                                 cluster finds it failing
shipping  half-open     60%  0.5%     20      -  down for 800ms; 2 of 3 probes
                                                 succeeded; the cluster finds it
                                                 failing
";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn one_service_shows_the_evidence_and_who_gave_it_over_the_judged_span() {
    let participation = PeerOpening { number: 3, phase: Phase::HalfOpen, since_ms: 100 };
    let all = DigestFlags { standing: true, sick: true, deaf: true, advisory: true, wanted: true };
    let reporting = PeerDigest { opening: Some(participation), zone: Some("eu-1b".into()), ..peer("web-3", all) };
    let peers = vec![peer("web-2", DigestFlags::default()), reporting];
    let service = ServiceStatus { peers, ..in_cluster_trip(Phase::Open, Evidence::Cluster) };
    let seen = judged(page(vec![]), "payments", Verdict::Down, Some(800), Some("next probe in 1.2s"));
    let text = status_detail::render(&seen, &service, WithPeers::Yes, PLAIN);
    let head = "
payments: down for 800ms on 2 hosts; next probe in 1.2s
  breaker  open for 800ms
  why      the cluster finds it failing
  trip     #3, open for 800ms; cause: 61 of 80 calls failed in 256ms (threshold
           54) on 9 of 20 hosts (threshold 6), 2 tripped
  rates";
    assert!(text.contains(head), "{text}");
    let table = "
Peers, last 256ms:
PEER   ZONE   STATE         CALLS  FAILED    AGE  FLAGS
web-2  -      half-open         4       2  400ms
web-3  eu-1b  half-open #3      4       2  400ms  unhealthy isolated tripped
                                                  advisory
";
    assert!(text.ends_with(table), "{text}");
}

/// Programs read the documents: the words are the protocol's, in small letters.
#[test]
fn the_document_of_a_status_has_the_evidence_too() {
    let peer = PeerDigest {
        opening: Some(PeerOpening { number: 3, phase: Phase::HalfOpen, since_ms: 100 }),
        ..peer("web-3", DigestFlags { deaf: true, ..DigestFlags::default() })
    };
    let service = ServiceStatus { peers: vec![peer], ..in_cluster_trip(Phase::Open, Evidence::Hearsay) };
    let document = serde_json::to_value(page(vec![service]).status.document()).unwrap();
    let agent = &document["agent"];
    assert_eq!((&agent["deaf"], &agent["authority"]), (&false.into(), &"authoritative".into()));
    let cluster = &document["services"][0]["cluster"];
    let opening = &cluster["opening"];
    assert_eq!((&opening["number"], &opening["phase"]), (&3.into(), &"open".into()));
    assert_eq!((&opening["evidence"], &opening["entered_by"]["scope"]), (&"hearsay".into(), &"all".into()));
    assert_eq!((&cluster["judged"]["trips"], &cluster["judged"]["span_ms"]), (&false.into(), &256.into()));
    let peer = &document["services"][0]["peers"][0];
    assert_eq!((&peer["spans"][4]["calls"], &peer["spans"][4]["failed"]), (&150.into(), &90.into()));
    assert_eq!((&peer["flags"]["deaf"], &peer["opening"]["phase"]), (&true.into(), &"half_open".into()));
}

pub(crate) fn known(service: &str) -> ServiceDetails {
    ServiceDetails {
        service: service.into(),
        known: Known::Called,
        similar: vec![],
        enforced_ppm: 1_000_000,
        failures: vec![],
        first_failure: None,
        unseen: vec![],
    }
}

#[test]
fn table_marks_shadow_mode_and_rejecting_parents_after_notices() {
    let quiet = |service| ServiceStatus { peers: vec![], ..service };
    let rejecting = ServiceStatus { service: "shop".into(), reason: None, ..quiet(failing()) };
    let seen = page(vec![well("a"), well("b"), rejecting, well("shop/refunds")]);
    let mut seen = judged(seen, "shop", Verdict::Down, Some(17_500), None);
    let notices = vec![Reason { code: "wrong_key".into(), text: "2 peers have another key".into() }];
    let services = vec![
        ServiceDetails { enforced_ppm: 0, ..known("a") },
        ServiceDetails { enforced_ppm: 250_000, unseen: vec!["conect".into()], ..known("b") },
        known("shop"),
        known("shop/refunds"),
    ];
    seen.status.details = DetailsPage { notices, services, next: None };
    let expected = "\
WRONG KEY: 2 peers have another key
SERVICE       STATE   FAILED  SLOW  CALLS  RETRY  WHY
a             closed       -     -      7      -  shadow mode
b             closed       -     -      7      -  25% enforced: would have
                                                  rejected 0 more calls
shop          open       60%  0.5%     20  12.5s  down for 17.5s
shop/refunds  closed       -     -      7  12.5s  parent shop is open
b: the policy lists conect, but no such failure was reported; check the spelling
";
    let text = render(&seen, WithPeers::Yes, PLAIN);
    assert!(text.ends_with(expected), "{text}");
    // An override applies to its own path, and shadow mode rejects nothing below it either.
    seen.status.page.services[3].state = State::Disabled;
    assert!(!render(&seen, WithPeers::Yes, PLAIN).contains("parent shop"));
    seen.status.page.services[3].state = State::Closed;
    seen.status.details.services[2].enforced_ppm = 0;
    assert!(!render(&seen, WithPeers::Yes, PLAIN).contains("parent shop"));
}

#[test]
fn one_service_shows_failure_kinds_and_the_rejecting_parent() {
    let kind = |kind: &str, calls, counts| KindCount { kind: kind.into(), calls, last_ms: 300, counts };
    let details = ServiceDetails {
        known: Known::Unknown,
        similar: vec!["payment".into(), "repayments".into()],
        failures: vec![kind("connect", 12, true), kind("http_404", 2, false)],
        first_failure: Some(FirstFailure { node: "web-2".into(), kind: Some("connect".into()), ago_ms: 42_000 }),
        unseen: vec!["conect".into()],
        ..known("shop/refunds")
    };
    let service = well("shop/refunds");
    let mut seen = page(vec![]);
    seen.status.details.services.push(details);
    let refusal = Rejection {
        service: "shop".into(),
        state: State::Open,
        reason: Reason { code: String::new(), text: "10 failures in a row".into() },
        evidence: Evidence::Own,
        retry_after_ms: Some(9_000),
        number: None,
        judged: None,
    };
    seen.status.refusal = Some(refusal);
    let text = status_detail::render(&seen, &service, WithPeers::No, Screen::PIPE);
    for line in [
        "  unknown  never called through this agent, and not in the configuration; did you mean payment or repayments?",
        "  rejected parent shop is open: 10 failures in a row; retry after 9s",
        "  failures 12 connect, last 300ms ago; 2 http_404 (not counted), last 300ms ago",
        "  first    connect, 42s ago on web-2",
        "  unseen   the policy lists conect, but no such failure was reported; check the spelling",
    ] {
        assert!(text.lines().any(|shown| shown == line), "no {line:?} in\n{text}");
    }
    let document = serde_json::to_value(page(vec![service.clone()]).status.document()).unwrap();
    assert_eq!(document["services"][0]["failures"], serde_json::Value::Null, "it has no details");
    seen.status.page.services.push(service);
    let document = serde_json::to_value(seen.status.document()).unwrap();
    let shown = &document["services"][0];
    assert_eq!((&shown["known"], &shown["failures"][0]["kind"]), (&"unknown".into(), &"connect".into()));
    assert_eq!((&shown["service"], &shown["refusal"]["service"]), (&"shop/refunds".into(), &"shop".into()));
}

/// The detail of the first service, in a pipe.
fn detail(seen: &StatusView) -> String {
    status_detail::render(seen, &seen.status.page.services[0], WithPeers::No, Screen::PIPE)
}

#[test]
fn dead_service_shows_its_cause_and_no_judgement() {
    let recovery = Some(Recovery::Probing { good: 0, needed: 3 });
    let probing = in_cluster_trip(Phase::HalfOpen, Evidence::Cluster);
    let seen = page(vec![ServiceStatus { state: State::HalfOpen, since_ms: 19_000, recovery, ..probing }]);
    let mut seen = judged(seen, "payments", Verdict::Down, Some(19_000), Some("probes are failing"));
    seen.status.verdicts[0].cause = Some("HTTP 503".into());
    let verdict = "down for 19s on 2 hosts (HTTP 503); probes are failing";
    assert!(render(&seen, WithPeers::No, Screen::PIPE).contains(verdict));
    assert!(detail(&seen).contains(verdict) && !detail(&seen).contains("trip threshold"), "{}", detail(&seen));
}

#[test]
fn degraded_service_is_degraded_in_table_and_headline() {
    let reason = Some(Reason { code: "degraded".into(), text: "many calls fail".into() });
    let seen = page(vec![ServiceStatus { reason, ..well("search") }]);
    let seen = judged(seen, "search", Verdict::Degraded, None, Some("tolerating failures"));
    assert!(render(&seen, WithPeers::No, Screen::PIPE).contains("degraded; tolerating failures; calls are allowed"));
    assert!(detail(&seen).contains("\nsearch: degraded; tolerating failures\n"));

    let mut seen = judged(page(vec![well("search")]), "search", Verdict::Degraded, Some(9_000), Some("not tripped"));
    assert!(detail(&seen).contains("\nsearch: degraded for 9s; not tripped\n"));
    seen.status.verdicts.clear();
    assert!(detail(&seen).contains("\nsearch: closed for 3h 12m\n"));
}

#[test]
fn idle_host_lists_only_what_is_down_on_healthy_peers() {
    let reported = |name, peer| ServiceStatus { peers: vec![peer], ..ServiceStatus::uncalled(name) };
    let open = peer("web-2", DigestFlags::default());
    let seen = page(vec![
        reported("pay", open.clone()),
        reported("search", PeerDigest { state: State::Closed, ..open }),
        reported("stock", peer("web-3", DigestFlags { sick: true, ..DigestFlags::default() })),
    ]);
    let text = render(&seen, WithPeers::No, Screen::PIPE);
    let verdict = "down for at least 900ms on 1 other host; no recent calls from this host\n";
    assert!(text.ends_with(verdict) && text.contains("\npay      closed"), "{text}");
    assert!(detail(&seen).contains(verdict) && detail(&seen).contains("\nweb-2"), "{}", detail(&seen));
}

#[test]
fn agent_problems_are_highlighted() {
    let text = |change: fn(&mut AgentStatus)| {
        let mut page = page(vec![]);
        change(&mut page.status.page.agent);
        render(&page, WithPeers::Yes, ANSI)
    };
    assert!(!text(|_| {}).contains("\x1b["));
    assert!(text(|agent| agent.gossip = GossipHealth::Degraded).contains("\x1b[31mGOSSIP RESTARTING"));
    assert!(text(|agent| agent.deaf = true).contains("\x1b[31mISOLATED: fewer than half"));
    assert!(text(|agent| agent.sick = true).contains("\x1b[31mHOST UNHEALTHY: calls fail here"));
    assert!(text(|agent| agent.authority = Authority::Advisory).contains("gossip running (advisory),"));
    assert!(text(|agent| agent.authority = Authority::Accelerate).contains("gossip running (accelerate),"));
    let alone = text(|agent| (agent.gossip, agent.authority) = (GossipHealth::Off, Authority::Advisory));
    assert!(alone.contains("gossip off,"));
}

#[test]
fn a_terminal_gets_colours_in_the_same_places() {
    let plain = render(&page(vec![failing(), well("a")]), WithPeers::Yes, PLAIN);
    let painted = render(&page(vec![failing(), well("a")]), WithPeers::Yes, ANSI);
    assert!(painted.contains("\x1b[31mopen\x1b[0m"));
    let codes = ["\x1b[0m", "\x1b[31m", "\x1b[32m", "\x1b[33m"];
    assert_eq!(codes.iter().fold(painted, |text, code| text.replace(code, "")), plain);
}

fn any_state() -> impl Strategy<Value = State> {
    use State::{Closed, Disabled, ForcedOpen, HalfOpen, MetricsOnly, Open};
    prop::sample::select(vec![Closed, Open, HalfOpen, ForcedOpen, Disabled, MetricsOnly])
}

fn cluster(figures: [u64; 8]) -> ClusterStatus {
    let [number, since_ms, ends, calls, failed, failed_needed, ..] = figures;
    let judged = JudgementStatus { calls, failed, failed_needed, callers: u32::MAX, hosts_needed: u32::MAX, ..JUDGED };
    let (phase, evidence) = (Phase::Open, Evidence::Hearsay);
    let ends_in_ms = Some(ends);
    let opening = OpeningStatus { number, phase, since_ms, ends_in_ms, evidence, entered_by: judged };
    ClusterStatus { opening: Some(opening), judged }
}

fn any_peer(node: &str, figures: [u64; 8]) -> PeerDigest {
    let [number, since_ms, age_ms, ..] = figures;
    let flags = DigestFlags { standing: true, sick: true, deaf: true, advisory: true, wanted: true };
    PeerDigest {
        zone: Some(node.to_owned()),
        state: State::MetricsOnly,
        spans: [SpanCounts { calls: u32::MAX, failed: u32::MAX }; 7],
        opening: Some(PeerOpening { number, phase: Phase::HalfOpen, since_ms }),
        age_ms,
        ..peer(node, flags)
    }
}

fn any_details(service: &str, word: &str) -> ServiceDetails {
    ServiceDetails {
        service: service.to_owned(),
        known: Known::Unknown,
        similar: vec![word.to_owned(); 3],
        enforced_ppm: 1,
        failures: vec![KindCount { kind: word.to_owned(), calls: u64::MAX, last_ms: u64::MAX, counts: false }; 8],
        first_failure: Some(FirstFailure { node: word.to_owned(), kind: Some(word.to_owned()), ago_ms: u64::MAX }),
        unseen: vec![word.to_owned(); 9],
    }
}

prop_compose! {
    fn any_service()(
        service in any::<String>(),
        state in any_state(),
        figures in any::<[u64; 8]>(),
        rates in any::<(Option<u32>, Option<u32>, Option<u64>)>(),
        reason in prop::option::of(".{0,300}"),
        said in prop::option::of(any::<String>()),
        node in any::<String>(),
    ) -> ServiceStatus {
        let [since_ms, retry, total, failed, granted, rejected, would_refuse, dropped] = figures;
        let (failure_rate_ppm, slow_rate_ppm, average_us) = rates;
        let window = WindowStatus { total, failed, failure_rate_ppm, slow_rate_ppm, average_us, ..WindowStatus::default() };
        ServiceStatus {
            service, state, since_ms, retry_after_ms: Some(retry), window, granted, rejected, would_refuse, dropped,
            reason: reason.map(|text| Reason { code: String::new(), text }),
            operator: Some(Operator { uid: u32::MAX, reason: said, ends_in_ms: Some(retry) }),
            in_flight: u64::MAX,
            recovery: Some(Recovery::Ramping { share_ppm: u32::MAX, next_ms: u64::MAX }),
            cluster: Some(cluster(figures)),
            peers: vec![any_peer(&node, figures)],
        }
    }
}

proptest! {
    #[test]
    fn no_line_is_wider_than_the_terminal(
        services in prop::collection::vec(any_service(), 1..4),
        node in any::<String>(),
        zone in prop::option::of(any::<String>()),
    ) {
        let ill = AgentStatus { gossip: GossipHealth::Degraded, deaf: true, sick: true, ..web() };
        let details = services.iter().map(|service| any_details(&service.service, &node)).collect();
        let notices = vec![Reason { code: node.clone(), text: node.repeat(9) }];
        let mut seen = page(services);
        seen.status.page.agent = AgentStatus { node, zone, ..ill };
        seen.status.details = DetailsPage { notices, services: details, next: None };
        for columns in [20, 40, 80, 200] {
            let screen = Screen { width: Some(columns), ..PLAIN };
            let detail = status_detail::render(&seen, &seen.status.page.services[0], WithPeers::Yes, screen);
            for line in render(&seen, WithPeers::Yes, screen).lines().chain(detail.lines()) {
                prop_assert!(width(line) <= columns, "{columns} columns: {line}");
            }
        }
    }
}

#[test]
fn proxies_are_grouped_by_state_and_problems_stand_out() {
    let proxy = |node: &str, proxy, state| HostProxy { node: node.to_owned(), proxy, state };
    let obeying = (1..=5).map(|host| proxy(&format!("web-{host}"), ProxyKind::HaProxy, ProxyState::Obeys));
    let mut seen = page(Vec::new());
    seen.status.mesh.proxies = obeying.collect();
    seen.status.mesh.proxies.push(proxy("db-1", ProxyKind::Nginx, ProxyState::OutOfTouch));
    seen.status.mesh.proxies.push(proxy("db-2", ProxyKind::Envoy, ProxyState::Disobeys));
    let text = render(&seen, WithPeers::Yes, Screen::PIPE);
    let said = [
        "HAProxy is enforcing on 5 hosts, including web-1\n",
        "nginx has stopped contacting the agent on db-1\n",
        "Envoy forwards calls that should be rejected on db-2\n",
    ];
    assert!(text.contains(&said.concat()), "{text}");
}
