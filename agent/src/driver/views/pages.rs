//! Builds the pages of this host's report. Each takes a bounded amount of work, so calls are answered in between.

use breaker_client::views::{ReducedInstance, StateChange};
use breaker_client::wire::{Event, State};

use super::ReportClock;
use crate::core::name::ServiceName;
use crate::core::services::{Service, SlotId};
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::encoding::{encoded_len, micros, millis, page, state};
use crate::history::host_report::{
    BUCKET_MS, BUCKETS, Buckets, Condition, Cursor, HostFacts, LISTED_BUCKETS, PAGE_BYTES, Question, ReportPage, Scope,
    ServiceDetail, ServiceReport, Timestamp, Trouble,
};

impl Driver {
    /// A question with an invalid name gets an empty page.
    pub(super) fn report_page(&mut self, now: MonoTime, Question { scope, cursor }: &Question) -> ReportPage {
        let clock = self.clock(now);
        let mut page = match scope {
            Scope::Services => self.services_page(clock, cursor),
            Scope::Service(service) => {
                let rate_limits = self.queries().rate_limits(now, Some(service));
                ReportPage {
                    reduced: self.reduced_at(clock, service),
                    rate_limits,
                    ..self.service_page(clock, service)
                }
            }
            Scope::History { service, period, itemized } => {
                let copies = self.departed_copies(now, service.as_deref());
                let service = service.as_deref().map(ServiceName::from_peer).transpose().ok();
                let (recorder, host) = self.recording(now);
                let history = service.map(|service| recorder.history_report(host, service.as_ref(), *period, itemized));
                ReportPage { history, copies, ..ReportPage::default() }
            }
        };
        page.bucket_elapsed_ms = millis(self.recorder.activity().elapsed(now));
        let service = match scope {
            Scope::Services if page.host.is_some() => None,
            Scope::Service(service) => Some(service.as_str()),
            Scope::Services | Scope::History { .. } => return page,
        };
        let (pools, copies) = (self.pool_summaries(now, service), self.recent_copies(now, service));
        let (unapplied, unapplied_omitted) = self.unapplied_overrides(now, service);
        ReportPage { pools, copies, unapplied, unapplied_omitted, ..page }
    }

    fn services_page(&self, clock: ReportClock, from: &Cursor) -> ReportPage {
        let services = self.engine.services();
        let host = (*from == Cursor::default()).then(|| self.host_facts(clock.now));
        let mut page = ReportPage { host, ..ReportPage::default() };
        let after = from.after.as_deref().and_then(|name| ServiceName::from_peer(name).ok());
        let current = services.after(after.as_ref()).map(|slot| (from.is_second_pass, slot));
        let second = (!from.is_second_pass).then(|| services.after(None).map(|slot| (true, slot)));
        let mut bytes = 0;
        for (scanned, (is_second_pass, slot)) in current.chain(second.into_iter().flatten()).enumerate() {
            let view = services.at(slot);
            let trouble = self.trouble(clock, slot);
            let reduced = self.reduced_below(clock, &view.name);
            let is_urgent = !reduced.is_empty()
                || has_own_trouble(trouble.as_ref())
                || self.engine.registry.peers().report_on(&view.name);
            if is_urgent != is_second_pass {
                let report = self.service_report(clock, slot, trouble, LISTED_BUCKETS);
                if is_listed(view, &report) || !reduced.is_empty() {
                    bytes += encoded_len(&report) + reduced.iter().map(encoded_len).sum::<usize>();
                    page.reduced.extend(reduced);
                    if let Some(limit) =
                        view.rate_limit().and_then(|_| self.queries().rate_limit(clock.now, &view.name))
                    {
                        bytes += encoded_len(&limit);
                        page.rate_limits.push(limit);
                    }
                    page.services.push(report);
                }
            }
            if bytes >= PAGE_BYTES || scanned == SCANNED_MAX {
                page.next = Some(Cursor { is_second_pass, after: Some(view.name.to_string()) });
                break;
            }
        }
        page
    }

    fn service_page(&self, clock: ReportClock, service: &str) -> ReportPage {
        let services = self.engine.services();
        let Some(slot) = services.find(service) else { return ReportPage::default() };
        let own = self.service_report(clock, slot, self.trouble(clock, slot), BUCKETS);
        let mut instances: Vec<_> = services.below(slot).map(|slot| (slot, self.trouble(clock, slot))).collect();
        instances.sort_by_key(|(_, trouble)| !has_own_trouble(trouble.as_ref()));
        let instances = instances.into_iter().take(SCANNED_MAX).filter_map(|(slot, trouble)| {
            let report = self.service_report(clock, slot, trouble, LISTED_BUCKETS);
            is_listed(services.at(slot), &report).then_some(report)
        });
        let reports = std::iter::once(own).chain(page(instances, PAGE_BYTES, usize::MAX).0).collect();
        ReportPage {
            services: reports,
            detail: Some(self.detail(clock.now, services.at(slot))),
            ..ReportPage::default()
        }
    }

    fn reduced_below(&self, clock: ReportClock, service: &ServiceName) -> Vec<(Timestamp, ReducedInstance)> {
        let reduced = self.queries().reduced_instances(clock.now, service).into_iter();
        reduced.map(|(since, instance)| (clock.stamp_of(since), instance)).collect()
    }

    /// The reduced instances of a name, and the name itself if it is one.
    fn reduced_at(&self, clock: ReportClock, name: &str) -> Vec<(Timestamp, ReducedInstance)> {
        let itself = name.rsplit_once('/').and_then(|(service, instance)| {
            self.queries().reduced_instance(clock.now, &ServiceName::parse(service).ok()?, instance)
        });
        let below = ServiceName::parse(name).into_iter().flat_map(|name| self.reduced_below(clock, &name));
        below.chain(itself.map(|(since, instance)| (clock.stamp_of(since), instance))).collect()
    }

    fn service_report(
        &self,
        clock: ReportClock,
        slot: SlotId,
        trouble: Option<Trouble>,
        finished: usize,
    ) -> ServiceReport {
        let view = self.engine.services().at(slot);
        let mut buckets = self.recorder.activity().buckets(self.engine.services(), slot, finished + 1);
        if trouble.is_none() && finished < BUCKETS {
            buckets.mean_us.truncate(2);
        }
        let reduced_since = self.reductions.since(view.name.as_str()).map(|since| clock.stamp_of(since));
        ServiceReport {
            service: view.name.to_string(),
            state: state(view.state()),
            buckets: Some(buckets),
            window: self.latest_calls(clock.now, slot),
            is_outlier: self.engine.outlets.published.borrow().host.outlier,
            enforced_ppm: view.breaker.policy().enforce.ppm(),
            recovered: self.recovered(clock, view).map(Box::new),
            trouble: trouble.map(Box::new),
            is_retired: Some(self.recorder.ledger().is_retired(view)),
            balance: self.queries().balance(clock.now, &view.name, reduced_since),
        }
    }

    fn detail(&self, now: MonoTime, view: &Service) -> ServiceDetail {
        let latency = self.engine.services().latency_of(now, &view.name);
        let callers = self.warnings.callers(view.name.top()).take(CALLERS_MAX);
        let events = self.recorder.events().highlights(view.name.as_str(), EVENTS_MAX);
        let mut caller_calls: Vec<_> = self.warnings.recent_calls(now, view.name.top()).collect();
        caller_calls.sort_by_key(|(_, calls)| std::cmp::Reverse(*calls));
        caller_calls.truncate(CALLERS_MAX);
        caller_calls.sort_unstable();
        ServiceDetail {
            caller_calls: caller_calls.into_iter().map(|(caller, calls)| (caller.to_owned(), calls)).collect(),
            latency: latency.buckets().map(|(took, calls)| (micros(took), calls)).collect(),
            workers: self.queries().workers(now, Some(view.name.as_str())),
            rejections: self.periods_for_host_report(view.name.as_str()),
            outlier_changes: self.recorder.events().outlier_changes(now, view.name.as_str()).take(EVENTS_MAX).collect(),
            states: self.states(now, view),
            callers: callers.map(|(caller, last)| (caller.to_owned(), millis(now.since(last)))).collect(),
            events: events.into_iter().map(|(at, event)| (millis(at.age(now)), event.clone())).collect(),
        }
    }

    /// The breaker's states in the period of a detailed report, as far as the event log has them. Oldest first.
    fn states(&self, now: MonoTime, view: &Service) -> Vec<StateChange> {
        let period_ms = millis(now.since(MonoTime::START)).min((BUCKETS as u64 + 1) * BUCKET_MS);
        let transitions = self.recorder.events().of_service(view.name.as_str()).filter_map(|(at, event)| match event {
            Event::Transition { from, to, .. } => Some((millis(at.age(now)), *from, *to)),
            _ => None,
        });
        let (mut states, mut earliest) = (Vec::new(), state(view.state()));
        for (ago_ms, from, to) in transitions.take_while(|(ago_ms, ..)| *ago_ms < period_ms).take(STATES_MAX) {
            states.push(StateChange { ago_ms, state: to });
            earliest = from;
        }
        if states.len() < STATES_MAX {
            let known_ms = self
                .recorder
                .events()
                .complete_for(now, view.name.as_str())
                .map_or(period_ms, |known| millis(known).min(period_ms));
            states.push(StateChange { ago_ms: known_ms, state: earliest });
        }
        states.reverse();
        states
    }

    fn host_facts(&self, now: MonoTime) -> HostFacts {
        let status = &self.engine.outlets.published.borrow().host;
        HostFacts {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            up_ms: millis(now.since(MonoTime::START)),
            services: self.engine.services().tracked() as u64,
            is_outlier: status.outlier,
            is_isolated: status.isolated,
            notices: self.engine.notices.list().into_iter().take(NOTICES_MAX).map(|notice| notice.text).collect(),
            proxies: self.proxy_states(now).into_iter().collect(),
        }
    }
}

fn has_own_trouble(trouble: Option<&Trouble>) -> bool {
    trouble.is_some_and(|trouble| !matches!(trouble.condition, Condition::AncestorOpen(_)))
}

/// Instances come and go, so a healthy one is listed only while it has calls, and a retired one until it closes.
fn is_listed(view: &Service, report: &ServiceReport) -> bool {
    let has_calls = report.buckets.as_ref().is_some_and(|buckets| *buckets != Buckets::default());
    let is_retired = report.is_retired == Some(true) && report.state != State::Closed;
    has_calls || is_retired || has_own_trouble(report.trouble.as_deref()) || view.parent.is_none() && view.was_called()
}

/// Most services examined for one page.
const SCANNED_MAX: usize = 512;

const CALLERS_MAX: usize = 32;

const EVENTS_MAX: usize = 16;

/// Enough for a failed probe every five seconds.
const STATES_MAX: usize = 128;

const NOTICES_MAX: usize = 8;
