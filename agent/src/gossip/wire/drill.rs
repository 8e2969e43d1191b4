//! The wire format of a host's drill status: a value of the state plane, validated once when read.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::{Malformed, millis};
use crate::core::drill::{DELAY_MAX, DRILLED_MAX, DrillCounts, DrillPlan, DrillStage, DrillStatus, LASTING_MAX};
use crate::core::name::ServiceName;
use crate::core::policy::Rate;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireDrill {
    number: u32,
    plan: Option<WirePlan>,
    is_drilled: bool,
    stage: WireStage,
    /// Total, failed and rejected calls.
    calls: [u64; 3],
    opened_ms: Option<u64>,
    back_ms: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct WirePlan {
    service: String,
    uid: Option<u32>,
    fail_ppm: u32,
    delay_ms: u64,
    lasting_ms: u64,
    hosts: Vec<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum WireStage {
    Failing,
    Recovering,
    Over,
    Broken(String),
}

impl WireDrill {
    pub(crate) fn of(status: &DrillStatus) -> Self {
        let DrillCounts { calls, failed, rejected, opened, back } = status.seen;
        let plan = |(plan, uid): &(DrillPlan, Option<u32>)| WirePlan {
            service: plan.service.for_peers().into_owned(),
            uid: *uid,
            fail_ppm: plan.fail.ppm(),
            delay_ms: millis(plan.delay),
            lasting_ms: millis(plan.lasting),
            hosts: plan.hosts.iter().copied().collect(),
        };
        Self {
            number: status.number,
            plan: status.plan.as_ref().map(plan),
            is_drilled: status.is_drilled,
            stage: match &status.stage {
                DrillStage::Failing => WireStage::Failing,
                DrillStage::Recovering => WireStage::Recovering,
                DrillStage::Over => WireStage::Over,
                DrillStage::Broken(why) => WireStage::Broken(why.chars().take(WHY_MAX).collect()),
            },
            calls: [calls, failed, rejected],
            opened_ms: opened.map(millis),
            back_ms: back.map(millis),
        }
    }

    pub(crate) fn into_status(self) -> Result<DrillStatus, Malformed> {
        let Self { number, plan, is_drilled, stage, calls: [calls, failed, rejected], opened_ms, back_ms } = self;
        let read = |WirePlan { service, uid, fail_ppm, delay_ms, lasting_ms, hosts }| {
            let (delay, lasting) = (Duration::from_millis(delay_ms), Duration::from_millis(lasting_ms));
            let fits = hosts.len() <= DRILLED_MAX && delay <= DELAY_MAX && lasting <= LASTING_MAX;
            let (service, fail) = (ServiceName::from_peer(&service).ok(), Rate::from_ppm(fail_ppm));
            let (service, fail) = service.zip(fail).filter(|_| fits).ok_or(Malformed)?;
            Ok((DrillPlan { number, service, fail, delay, lasting, hosts: hosts.into_iter().collect() }, uid))
        };
        Ok(DrillStatus {
            number,
            plan: plan.map(read).transpose()?,
            is_drilled,
            stage: match stage {
                WireStage::Failing => DrillStage::Failing,
                WireStage::Recovering => DrillStage::Recovering,
                WireStage::Over => DrillStage::Over,
                WireStage::Broken(why) if why.chars().any(char::is_control) => return Err(Malformed),
                WireStage::Broken(why) => DrillStage::Broken(why),
            },
            seen: DrillCounts {
                calls,
                failed,
                rejected,
                opened: opened_ms.map(Duration::from_millis),
                back: back_ms.map(Duration::from_millis),
            },
        })
    }
}

/// Longest reason sent, in characters.
const WHY_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drill::DRILLED_NAME_MAX;
    use crate::gossip::wire::entry::{DRILL, KeyValue, drill_value};

    /// Also with the longest name, as many hosts as there may be, and the longest reason.
    #[test]
    fn every_word_is_read_as_it_was_written() {
        let plan = DrillPlan {
            number: u32::MAX,
            service: ServiceName::parse(&"x".repeat(DRILLED_NAME_MAX)).unwrap(),
            fail: Rate::ALL,
            delay: DELAY_MAX,
            lasting: LASTING_MAX,
            hosts: (0..DRILLED_MAX as u32).map(|host| u32::MAX - host).collect(),
        };
        let times = Some(Duration::from_millis(u64::MAX));
        let seen = DrillCounts { calls: u64::MAX, failed: u64::MAX, rejected: u64::MAX, opened: times, back: times };
        let broken = DrillStage::Broken("😀".repeat(WHY_MAX));
        for stage in [DrillStage::Failing, DrillStage::Recovering, DrillStage::Over, broken] {
            for plan in [None, Some((plan.clone(), Some(u32::MAX)))] {
                let status = DrillStatus { number: u32::MAX, plan, is_drilled: true, stage: stage.clone(), seen };
                let read = KeyValue::read(DRILL, &drill_value(Some(&status))).unwrap();
                assert_eq!(read, KeyValue::Drill(Some(Box::new(status))));
            }
        }
        assert_eq!(KeyValue::read(DRILL, &drill_value(None)).unwrap(), KeyValue::Drill(None));
    }
}
