//! What one decision of the core costs: acquire and report on a Closed breaker, alone and among 10,000 services, and a
//! rejection in Open.
//!
//! Targets: 100 ns for acquire and report with one service, less than twice that with 10,000. The clock steps a little
//! with every call, so that windows roll as they do in production. Before the timings it prints how many bytes the
//! process has grown by for each of 10,000 idle services, by the kernel's count of resident pages.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::core::backlog::CallSource;
use breaker_agent::core::breaker::Breaker;
use breaker_agent::core::calls::counts::Sample;
use breaker_agent::core::cluster::ClusterSettings;
use breaker_agent::core::name::ServiceName;
use breaker_agent::core::outcome::{Call, Outcome};
use breaker_agent::core::policy::{Policy, PolicyResolver, ResolvedPolicy};
use breaker_agent::core::recovery::ramp::CallLimits;
use breaker_agent::core::registry::{Answer, Ask, Registry, Settings};
use breaker_agent::core::services::permits::Holder;
use breaker_agent::core::services::users::Caller;
use breaker_agent::core::services::{Context, OpenEnds, SERVICES_MAX};
use breaker_agent::core::time::MonoTime;
use criterion::{Criterion, criterion_group, criterion_main};
use rand::SeedableRng;
use rand::rngs::StdRng;

struct Agent {
    registry: Registry,
    policy: ForAll,
    rng: StdRng,
    now: MonoTime,
}

/// One policy for all services.
struct ForAll(Arc<Policy>);

impl PolicyResolver for ForAll {
    fn resolve_policy(&self, _: &ServiceName) -> ResolvedPolicy {
        ResolvedPolicy { policy: self.0.clone(), is_admitted: true }
    }
}

impl Agent {
    fn new() -> Self {
        let open_ends = OpenEnds::InTime;
        let settings = Settings {
            services_max: SERVICES_MAX,
            permits_max: 131_072,
            open_ends,
            index_seed: 7,
            cluster: ClusterSettings::alone(),
        };
        Self {
            registry: Registry::new(settings),
            policy: ForAll(Arc::new(Policy::default())),
            rng: StdRng::seed_from_u64(7),
            now: MonoTime::START,
        }
    }

    /// Asks and reports, a microsecond after the last time. Whether the call was let through.
    fn call(&mut self, service: &str, call: &Call) -> bool {
        self.now = self.now + Duration::from_micros(1);
        let mut context =
            Context { now: self.now, caller: Caller::User(0), rng: &mut self.rng, policies: &self.policy };
        let ask = Ask {
            service,
            holder: Holder::Connection(1),
            timeout: None,
            is_picked: false,
            source: CallSource::default(),
        };
        match self.registry.acquire(&mut context, ask) {
            Ok(Answer::Granted(granted)) => self.registry.report(&mut context, granted.permit, call).is_ok(),
            Ok(Answer::Rejected(_) | Answer::Untracked) | Err(_) => false,
        }
    }
}

fn names() -> Vec<String> {
    (0..SERVICES_MAX).map(|number| format!("service-{number}")).collect()
}

fn success() -> Call {
    Call { duration: Some(Duration::from_millis(12)), ..Call::of(Outcome::Success) }
}

fn resident_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    statm.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok()).unwrap_or(0) * 4_096
}

fn bytes_per_service(criterion: &mut Criterion) {
    let (names, mut agent, before) = (names(), Agent::new(), resident_bytes());
    for name in &names {
        agent.call(name, &success());
    }
    let each = resident_bytes().saturating_sub(before) / SERVICES_MAX as u64;
    criterion.bench_function(&format!("idle service: {each} bytes; looking at one"), |bencher| {
        bencher.iter(|| black_box(agent.registry.services().view(black_box("service-77")).is_some()));
    });
}

/// The breaker alone, without the registry that finds it and keeps its permits.
fn breaker(criterion: &mut Criterion) {
    let (call, mut now) = (success(), MonoTime::START);
    let mut rng = StdRng::seed_from_u64(7);
    let mut breaker = Breaker::new(Arc::new(Policy::default()), now);
    criterion.bench_function("the breaker alone, Closed", |bencher| {
        bencher.iter(|| {
            now = now + Duration::from_micros(1);
            if breaker.admission(now).is_ok() {
                let (grant, _) = breaker.grant(now, LIMITS);
                let judged = Sample::judge(breaker.policy(), black_box(&call));
                black_box(breaker.settle(now, grant, judged, &mut rng));
            }
        });
    });
}

fn closed(criterion: &mut Criterion) {
    let call = success();
    let mut alone = Agent::new();
    criterion.bench_function("acquire and report, one service", |bencher| {
        bencher.iter(|| black_box(alone.call(black_box("payments"), &call)));
    });
    let (names, mut crowd) = (names(), Agent::new());
    for name in &names {
        crowd.call(name, &call);
    }
    criterion.bench_function("acquire and report, the same one of 10,000", |bencher| {
        bencher.iter(|| black_box(crowd.call(black_box("service-77"), &call)));
    });
    let mut next = 0;
    criterion.bench_function("acquire and report, each of 10,000 in turn", |bencher| {
        bencher.iter(|| {
            next = (next + 7_919) % names.len();
            black_box(crowd.call(black_box(&names[next]), &call))
        });
    });
    let mut path = Agent::new();
    criterion.bench_function("acquire and report, a path of two", |bencher| {
        bencher.iter(|| black_box(path.call(black_box("payments/10.0.0.5:8080"), &call)));
    });
}

fn open(criterion: &mut Criterion) {
    let mut agent = Agent::new();
    let failure = Call::of(Outcome::Failure);
    while agent.call("payments", &failure) {}
    criterion.bench_function("refusal in Open", |bencher| {
        bencher.iter(|| {
            // Time stands still, or Open would end while it is measured.
            agent.now = MonoTime::from_millis(1);
            black_box(agent.call(black_box("payments"), &failure))
        });
    });
}

/// What a call without a timeout is granted.
const LIMITS: CallLimits = CallLimits { timeout: None, lease: Duration::from_secs(30) };

criterion_group! {
    name = benches;
    config = Criterion::default().sample_size(50).measurement_time(Duration::from_secs(3));
    targets = bytes_per_service, breaker, closed, open
}
criterion_main!(benches);
