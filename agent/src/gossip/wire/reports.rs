//! The tagged form of a report's question or answer. A reader skips unknown tags, so a new field needs only a new tag.

use breaker_client::views::{INCIDENTS_LISTED, ServiceTotals, ShadowCalls, Step, WorkerUse};
use breaker_client::wire::workers::SizeSource;
use breaker_client::wire::{FIGURES, Figures};
use prost::Message;

use super::copies::WireCopy;
use super::digest::{decode, encode};
use super::rate_limits::WireLimitUse;
use super::reductions::{WireBalance, WireOutlierChange, WireReduction};
use super::rejections::WirePeriod;
use crate::history::host_report::{Question, ReportMessage, ReportPage, Scope, UnappliedOverride};
use crate::history::impact;

#[derive(Message)]
struct TaggedReport {
    /// The fields that are encoded by position.
    #[prost(bytes, tag = "1")]
    positional: Vec<u8>,
    #[prost(string, repeated, tag = "2")]
    wanted: Vec<String>,
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    estimated: std::collections::BTreeMap<u64, u64>,
    #[prost(message, repeated, tag = "4")]
    itemized: Vec<TaggedTotals>,
    /// In the order of [`undetected`].
    #[prost(uint64, repeated, tag = "5")]
    undetected_ms: Vec<u64>,
    #[prost(message, repeated, tag = "6")]
    copies: Vec<WireCopy>,
    #[prost(message, repeated, tag = "7")]
    unapplied: Vec<TaggedOverride>,
    #[prost(uint64, tag = "8")]
    unapplied_omitted: u64,
    #[prost(btree_map = "string, uint64", tag = "9")]
    caller_calls: std::collections::BTreeMap<String, u64>,
    #[prost(message, repeated, tag = "10")]
    workers: Vec<TaggedWorkers>,
    /// For each service.
    #[prost(bool, repeated, tag = "11")]
    retired_services: Vec<bool>,
    /// For each incident of the history.
    #[prost(bool, repeated, tag = "12")]
    retired_incidents: Vec<bool>,
    #[prost(message, repeated, tag = "13")]
    rejections: Vec<WirePeriod>,
    /// By the index of their incident in the history.
    #[prost(btree_map = "uint64, message", tag = "20")]
    shadow: std::collections::BTreeMap<u64, TaggedShadow>,
    #[prost(message, repeated, tag = "21")]
    reduced: Vec<WireReduction>,
    /// By the index of their service.
    #[prost(btree_map = "uint64, message", tag = "22")]
    balances: std::collections::BTreeMap<u64, WireBalance>,
    #[prost(message, repeated, tag = "23")]
    outlier_changes: Vec<WireOutlierChange>,
    #[prost(message, repeated, tag = "24")]
    rate_limits: Vec<WireLimitUse>,
}

#[derive(PartialEq, Message)]
struct TaggedShadow {
    #[prost(uint64, tag = "1")]
    would_avoid: u64,
    #[prost(uint64, tag = "2")]
    would_save_ms: u64,
    #[prost(uint64, tag = "3")]
    pool_full: u64,
}

#[derive(Message)]
struct TaggedWorkers {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, optional, tag = "2")]
    caller: Option<String>,
    #[prost(uint32, tag = "3")]
    workers: u32,
    #[prost(uint32, tag = "4")]
    source: u32,
    #[prost(uint32, tag = "5")]
    pools: u32,
    #[prost(uint32, tag = "6")]
    held: u32,
    #[prost(uint32, tag = "7")]
    waiting: u32,
    #[prost(bool, tag = "8")]
    is_service_pool: bool,
}

#[derive(Message)]
struct TaggedOverride {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(bool, tag = "2")]
    is_replaced_in_pool: bool,
    #[prost(string, tag = "3")]
    text: String,
}

/// Both lists have the order of the state file. Missing numbers are zero, and further ones are ignored.
#[derive(Message)]
struct TaggedTotals {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(uint64, repeated, tag = "2")]
    figures: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    impact: Vec<u64>,
}

pub(crate) fn to_tagged(message: ReportMessage) -> Vec<u8> {
    let mut tagged = TaggedReport { positional: encode(&message), ..TaggedReport::default() };
    match message {
        ReportMessage::Question { question: Question { scope: Scope::History { itemized, .. }, .. }, .. } => {
            tagged.wanted = itemized;
        }
        ReportMessage::Question { .. } => {}
        ReportMessage::Answer { mut page, .. } => {
            tagged.undetected_ms = undetected(&mut page).map(|ms| *ms).collect();
            tagged.retired_services = page.services.iter().map(|report| report.is_retired == Some(true)).collect();
            let services = (0..).zip(&page.services);
            tagged.balances = services.filter_map(|(index, of)| Some((index, WireBalance::of(of.balance?)))).collect();
            tagged.reduced = page.reduced.into_iter().map(WireReduction::of).collect();
            tagged.rate_limits = page.rate_limits.into_iter().map(WireLimitUse::of).collect();
            tagged.copies = page.copies.into_iter().map(WireCopy::of).collect();
            for UnappliedOverride { service, is_replaced_in_pool, text } in page.unapplied {
                tagged.unapplied.push(TaggedOverride { service, is_replaced_in_pool, text });
            }
            tagged.unapplied_omitted = page.unapplied_omitted;
            let detail = page.detail.unwrap_or_default();
            tagged.rejections = detail.rejections.into_iter().map(WirePeriod::of).collect();
            tagged.outlier_changes = detail.outlier_changes.into_iter().map(WireOutlierChange::of).collect();
            tagged.caller_calls = detail.caller_calls.into_iter().collect();
            for WorkerUse { service, caller, workers, source, pools, held, waiting, is_service_pool } in detail.workers
            {
                tagged.workers.push(TaggedWorkers {
                    service,
                    caller,
                    workers,
                    source: source as u32,
                    pools,
                    held,
                    waiting,
                    is_service_pool,
                });
            }
            let history = page.history.unwrap_or_default();
            for (index, incident) in (0..).zip(&history.incidents) {
                let shadow = incident.shadow.filter(|shadow| incident.unenforced > 0 || shadow.pool_full > 0);
                if let Some(ShadowCalls { would_avoid, would_save_ms, pool_full }) = shadow {
                    tagged.shadow.insert(index, TaggedShadow { would_avoid, would_save_ms, pool_full });
                }
            }
            tagged.retired_incidents = history.incidents.iter().map(|incident| incident.is_retired).collect();
            tagged.estimated = history.estimated.into_iter().collect();
            tagged.itemized = history.itemized.into_iter().map(TaggedTotals::of).collect();
        }
    }
    tagged.encode_to_vec()
}

/// Returns `None` if the message is malformed.
pub(crate) fn from_tagged(bytes: &[u8]) -> Option<ReportMessage> {
    let is_small = |tagged: &TaggedReport| tagged.wanted.len().max(tagged.itemized.len()) <= INCIDENTS_LISTED;
    let tagged = TaggedReport::decode(bytes).ok().filter(is_small)?;
    let mut message = decode(&tagged.positional).ok()?;
    match &mut message {
        ReportMessage::Question { question: Question { scope: Scope::History { itemized, .. }, .. }, .. } => {
            *itemized = tagged.wanted;
        }
        ReportMessage::Question { .. } => {}
        ReportMessage::Answer { page, .. } => {
            undetected(page).zip(tagged.undetected_ms).for_each(|(field, ms)| *field = ms);
            for (report, is_retired) in page.services.iter_mut().zip(tagged.retired_services) {
                report.is_retired = Some(is_retired);
            }
            for (index, report) in (0..).zip(&mut page.services) {
                report.balance = tagged.balances.get(&index).map(WireBalance::to_balance);
            }
            page.reduced = tagged.reduced.into_iter().map(WireReduction::into_reduction).collect();
            page.rate_limits = tagged.rate_limits.into_iter().map(WireLimitUse::into_use).collect();
            page.copies = tagged.copies.into_iter().filter_map(WireCopy::into_copy).collect();
            for TaggedOverride { service, is_replaced_in_pool, text } in tagged.unapplied {
                page.unapplied.push(UnappliedOverride { service, is_replaced_in_pool, text });
            }
            page.unapplied_omitted = tagged.unapplied_omitted;
            if let Some(detail) = &mut page.detail {
                detail.rejections = tagged.rejections.into_iter().map(WirePeriod::into_period).collect();
                detail.outlier_changes =
                    tagged.outlier_changes.into_iter().map(WireOutlierChange::into_change).collect();
                detail.caller_calls = tagged.caller_calls.into_iter().collect();
                for TaggedWorkers { service, caller, workers, source, pools, held, waiting, is_service_pool } in
                    tagged.workers
                {
                    let source = SizeSource::ALL.get(source as usize).copied().unwrap_or_default();
                    detail.workers.push(WorkerUse {
                        service,
                        caller,
                        workers,
                        source,
                        pools,
                        held,
                        waiting,
                        is_service_pool,
                    });
                }
            }
            if let Some(history) = &mut page.history {
                for (index, incident) in (0..).zip(&mut history.incidents) {
                    let shadow = tagged.shadow.get(&index);
                    incident.shadow = shadow.map(|&TaggedShadow { would_avoid, would_save_ms, pool_full }| {
                        ShadowCalls { would_avoid, would_save_ms, pool_full }
                    });
                }
                for (incident, is_retired) in history.incidents.iter_mut().zip(tagged.retired_incidents) {
                    incident.is_retired = is_retired;
                }
                history.estimated = tagged.estimated.into_iter().collect();
                history.itemized = tagged.itemized.into_iter().map(TaggedTotals::into_totals).collect();
            }
        }
    }
    Some(message)
}

/// The `undetected_ms` of each service's trouble and last incident, and then of each incident of the history.
fn undetected(page: &mut ReportPage) -> impl Iterator<Item = &mut u64> {
    let services = page.services.iter_mut().flat_map(|report| {
        let trouble = report.trouble.iter_mut().map(|trouble| &mut trouble.undetected_ms);
        trouble.chain(report.recovered.iter_mut().map(|recovered| &mut recovered.undetected_ms))
    });
    let incidents = page.history.iter_mut().flat_map(|history| &mut history.incidents);
    services.chain(incidents.map(|incident| &mut incident.undetected_ms))
}

impl TaggedTotals {
    fn of(ServiceTotals { service, totals }: ServiceTotals) -> Self {
        let impact = impact::pack(totals.impact, totals.estimated);
        Self { service, figures: totals.figures.numbers().into(), impact: impact.numbers().into() }
    }

    fn into_totals(self) -> ServiceTotals {
        let [figures, impact] = [self.figures, self.impact].map(|numbers| {
            Figures::of(std::array::from_fn::<_, FIGURES, _>(|index| numbers.get(index).copied().unwrap_or(0)))
        });
        ServiceTotals { service: self.service, totals: Step { figures, ..impact::unpack(impact) } }
    }
}

#[cfg(test)]
mod tests {
    use breaker_client::views::{Period, RateLimitUse, RateShare};
    use breaker_client::wire::{Cost, Incident, IncidentReport};

    use super::*;
    use crate::history::host_report::{Cursor, HostHistory, ServiceDetail};
    use crate::history::incidents::HostIncident;

    fn question(services: usize) -> ReportMessage {
        let scope = Scope::History { service: None, period: Period::of(0), itemized: vec!["pay".into(); services] };
        ReportMessage::Question { number: 1, question: Question { scope, cursor: Cursor::default() } }
    }

    #[test]
    fn unknown_tags_are_skipped() {
        let figures = Figures::of(std::array::from_fn(|index| index as u64 + 1));
        let totals = Step { figures, ..impact::unpack(figures) };
        let itemized = vec![ServiceTotals { service: "pay".into(), totals }];
        let (service, lasted_ms) = ("pay/old".into(), Some(1));
        let incident =
            Incident { service, ago_ms: 2, noticed_by: None, noticed_ms: None, lasted_ms, recovered: true, hosts: 1 };
        let report = IncidentReport { incident, first_cause: None, cost: Cost::default() };
        let incidents = vec![HostIncident { is_retired: true, undetected_ms: 1, ..report.into() }];
        let history = Some(HostHistory { estimated: vec![(2, 9)], itemized, incidents, ..HostHistory::default() });
        let detail = Some(ServiceDetail {
            caller_calls: vec![(String::new(), 3), ("web".into(), 9)],
            workers: vec![WorkerUse {
                service: "pay".into(),
                caller: Some("web".into()),
                workers: 8,
                source: SizeSource::Server,
                pools: 2,
                held: 6,
                waiting: 3,
                is_service_pool: true,
            }],
            ..ServiceDetail::default()
        });
        let (mut shared, mut per_host) = (RateLimitUse::default(), RateLimitUse::default());
        (shared.service, shared.limit, shared.calls, shared.per_ms) = ("pay".into(), "9 calls per 1s".into(), 9, 1_000);
        (shared.is_enforced, shared.used, shared.hosts, per_host.is_per_host) = (true, 7, 2, true);
        let share = shared.share.insert(RateShare::default());
        (share.calls, share.used) = (4.5, 3);
        let rate_limits = vec![shared, per_host];
        let page = Box::new(ReportPage { history, detail, rate_limits, ..ReportPage::default() });
        for message in [question(INCIDENTS_LISTED), ReportMessage::Answer { number: 1, page }] {
            let mut bytes = to_tagged(message.clone());
            prost::encoding::uint64::encode(99, &7, &mut bytes);
            assert_eq!(from_tagged(&bytes), Some(message));
        }
    }

    #[test]
    fn too_many_services_are_rejected() {
        assert_eq!(from_tagged(&to_tagged(question(INCIDENTS_LISTED + 1))), None);
    }
}
