//! One agent alone decides as if there were no cluster, whatever happens to it.

use std::time::Duration;

use breaker_core::breaker::notice::{HostNotice, Notice};
use breaker_core::digest::{HostView, Liveness, PeerReport};

use breaker_core::breaker::state::StateKind;
use breaker_core::cluster::ClusterSettings;
use breaker_core::cluster::peers::Channel;
use breaker_core::registry::Settings;
use breaker_core::services::OpenEnds;
use proptest::prelude::*;

use super::strategies::any_peer_reports;
use super::world::{id, settings};
use crate::registry::{NAMES, Run, Steps, any_steps};
use crate::steps::any_policy;

const ME: usize = 50;

fn any_alone() -> impl Strategy<Value = Settings> {
    let ends = prop_oneof![Just(OpenEnds::OnAcquire), Just(OpenEnds::InTime)];
    (3_usize..8, 1_usize..10, ends).prop_map(|(services_max, permits_max, open_ends)| Settings {
        services_max,
        permits_max,
        open_ends,
        index_seed: 3,
        cluster: ClusterSettings::alone(),
    })
}

fn states(run: &Run) -> Vec<(String, StateKind, u64)> {
    let views = run.fixture.registry.services().views_after(None);
    views
        .map(|view| (view.name.to_string(), view.state(), view.breaker.tally(run.fixture.now).counts().total))
        .collect()
}

fn compare(alone: &mut Run, together: &mut Run, steps: &Steps) -> Result<(), TestCaseError> {
    for (at, step) in steps {
        alone.step(NAMES[*at], step);
        together.step(NAMES[*at], step);
        prop_assert_eq!(&alone.answers, &together.answers);
        prop_assert_eq!(&alone.fixture.notices, &together.fixture.notices);
        prop_assert_eq!(states(alone), states(together));
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    #[ignore = "needs an optimized build"]
    fn with_nobody_known_every_decision_is_that_of_the_lone_breaker(
        policy in any_policy(),
        settings_alone in any_alone(),
        steps in any_steps(),
    ) {
        let mut alone = Run::new(policy.clone(), settings_alone.clone());
        let cluster = settings(ME);
        let mut together = Run::new(policy, Settings { cluster, ..settings_alone });
        compare(&mut alone, &mut together, &steps)?;
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn with_all_peers_gone_every_decision_is_that_of_the_lone_breaker(
        policy in any_policy(),
        settings_alone in any_alone(),
        told in any_peer_reports(5),
        gone_for_ms in 3_001_u64..120_000,
        steps in any_steps(),
    ) {
        let mut alone = Run::new(policy.clone(), settings_alone.clone());
        let cluster = settings(ME);
        let mut together = Run::new(policy, Settings { cluster, ..settings_alone });
        let hosts = (0..5).map(|host| HostView { host: id(host), incarnation: 1, last_contact: Duration::ZERO, liveness: Liveness::Live });
        together.fixture.context(|registry, context| registry.update_members(context, hosts.collect()));
        for (made, mut peer_report) in told {
            peer_report.digest.service = breaker_core::name::ServiceName::parse(NAMES[made as usize % 6]).expect("a name");
            together.fixture.at_ms(made);
            together.fixture.context(|registry, context| registry.receive(context, &PeerReport { age: Duration::ZERO, ..peer_report }, Channel::State));
        }
        for run in [&mut alone, &mut together] {
            run.fixture.at_ms(3_000 + gone_for_ms).advance();
        }
        compare(&mut alone, &mut together, &steps)?;
        let changes = together.fixture.effects.host.iter().filter(|notice| matches!(notice, HostNotice::Outlier(true)));
        prop_assert_eq!(changes.count(), 0, "nobody to compare with");
        let clustered = together.fixture.notices.iter().filter(|(_, notice)| matches!(notice, Notice::Cluster(_)));
        prop_assert_eq!(clustered.count(), 0);
    }
}
