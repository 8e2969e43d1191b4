//! Clients decide by the published outlook. So every change in admission must be published, and the outlook must match
//! what the agent itself would answer.

use std::collections::BTreeMap;

use breaker_core::admission::Outlook;
use breaker_core::breaker::Admission;
use breaker_core::policy::Rate;
use breaker_core::registry::Settings;
use breaker_core::services::OpenEnds;
use breaker_core::services::SlotId;
use proptest::prelude::*;

use crate::registry::{NAMES, Run, any_steps};
use crate::steps::any_policy;
use crate::support::settings;

/// The shared page of an agent whose services are all followed by a client.
#[derive(Default)]
struct Page(BTreeMap<SlotId, Outlook>);

const SLOTS: u32 = 8;

impl Page {
    fn write(&mut self, run: &mut Run) {
        for slot in std::mem::take(&mut run.fixture.effects.decided) {
            let registry = &run.fixture.registry;
            let below: Vec<SlotId> = registry.services().below(slot).collect();
            for slot in std::iter::once(slot).chain(below) {
                match registry.services().outlook(run.fixture.now, slot) {
                    Some(outlook) => drop(self.0.insert(slot, outlook)),
                    None => drop(self.0.remove(&slot)),
                }
            }
        }
        // A new client reads the current outlook.
        for slot in (0..SLOTS).map(SlotId) {
            if let Some(outlook) = run.fixture.registry.services().outlook(run.fixture.now, slot) {
                self.0.entry(slot).or_insert(outlook);
            }
        }
    }
}

proptest! {
    #[test]
    #[ignore = "needs an optimized build"]
    fn page_matches_the_current_outlooks(policy in any_policy(), services in 3..SLOTS as usize, steps in any_steps()) {
        let settings = Settings { services_max: services, open_ends: OpenEnds::InTime, ..settings() };
        let (mut run, mut page) = (Run::new(policy, settings), Page::default());
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            run.fixture.advance();
            page.write(&mut run);
            for slot in (0..SLOTS).map(SlotId) {
                let holds = run.fixture.registry.services().outlook(run.fixture.now, slot);
                let told = page.0.get(&slot);
                let plain = |outlook: &Outlook| (outlook.share, outlook.needs_permit, outlook.purpose, outlook.may_retry, outlook.state, outlook.serial);
                prop_assert_eq!(told.map(plain), holds.as_ref().map(plain), "{:?} after {:?}", slot, step);
            }
        }
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn outlook_predicts_the_agents_answer(policy in any_policy(), steps in any_steps()) {
        let settings = Settings { open_ends: OpenEnds::InTime, ..settings() };
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            run.fixture.advance();
            for name in NAMES {
                let now = run.fixture.now;
                let located = run.fixture.context(|registry, context| registry.locate(context, name));
                let Ok(Some(located)) = located else { continue };
                let outlook = run.fixture.registry.services().outlook(now, located.slot).expect("it was just found");
                let answer = run.fixture.context(|registry, context| registry.query(context.now, context.caller, name, context.policies));
                let answer = answer.expect("every name is served");
                // Between probes the share is zero, and that must not hold back a probe.
                if !outlook.needs_permit || outlook.share == Rate::percent(0) {
                    match (outlook.share, &answer) {
                        (Rate::ALL, answer) => prop_assert!(answer.is_ok(), "{}: {:?}", name, answer),
                        // The level rejects calls, except for the share of refusals that is not enforced.
                        (share, Ok(how)) => {
                            prop_assert!(share > Rate::percent(0) && *how == Admission::WouldReject, "{}", name);
                        }
                        (share, Err(rejected)) => {
                            prop_assert!(share < Rate::ALL, "{}: {:?}", name, rejected);
                            // Where some refusals are not enforced, any level may be the one that is.
                            prop_assert!(share > Rate::percent(0) || outlook.needs_permit || rejected.refusal.state == outlook.state);
                        }
                    }
                }
            }
        }
    }
}
