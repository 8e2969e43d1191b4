//! The `Details` query: how the agent knows a service, suggestions for an unknown name, shadow mode, the agent's own
//! problems, and the kinds of failure.

use std::collections::BTreeSet;

use breaker_client::wire::{self, DetailsPage, FRAME_MAX, Failure, KindCount, Known, Reason, Response, ServiceDetails};

use super::Queries;
use crate::core::name::{ServiceName, plain_of};
use crate::core::outage::{FirstFailure, KindFailures};
use crate::core::time::MonoTime;
use crate::driver::convert::answers;
use crate::encoding::{PAGE_RESERVE, encoded_len, millis, page};

impl Queries<'_> {
    pub(crate) fn details(
        &self,
        now: MonoTime,
        service: Option<&str>,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Response, Failure> {
        let limit = answers::page_limit(limit)?;
        let notices: Vec<Reason> = self.engine.notices.list().into_iter().take(NOTICES_MAX).collect();
        if let Some(service) = service {
            let name = answers::name(service)?;
            let mut details = self.details_of(now, &name);
            // Suggest names only for a single service, because it compares many names.
            if details.known != Known::Called {
                details.similar = self.in_other_namespaces(&name);
            }
            if details.known == Known::Unknown && details.similar.is_empty() {
                details.similar = self.similar(&name);
            }
            let services = vec![details];
            return Ok(Response::Details(DetailsPage { notices, services, next: None }));
        }
        let after = after.map(answers::name).transpose()?;
        let room = FRAME_MAX.saturating_sub(encoded_len(&notices) + PAGE_RESERVE);
        let names = self.engine.services().views_after(after.as_ref()).map(|view| &view.name);
        let (services, has_more) = page(names.map(|name| self.details_of(now, name)), room, limit);
        let next = services.last().filter(|_| has_more).map(|last| last.service.clone());
        Ok(Response::Details(DetailsPage { notices, services, next }))
    }

    fn details_of(&self, now: MonoTime, name: &ServiceName) -> ServiceDetails {
        let policy = self.engine.config.policy_of(name);
        let first = self.recorder.failures().first(&self.engine.registry, now, &self.engine.identity.node, name);
        let first = self.first_instance_failure(now, name).into_iter().chain(first).max_by_key(|first| first.ago);
        ServiceDetails {
            service: name.to_string(),
            known: self.known(name),
            similar: Vec::new(),
            enforced_ppm: policy.enforce.ppm(),
            failures: self.recorder.failures().by_kind(name).into_iter().map(|kind| kind_count(now, kind)).collect(),
            first_failure: first.map(first_failure),
            unseen: self.recorder.failures().unseen(&policy, name),
        }
    }

    fn known(&self, name: &ServiceName) -> Known {
        // A call to a descendant counts as a call to this service.
        let called = self.engine.services().views_from(name.as_str()).any(|view| view.was_called());
        if called || self.in_flight.of(name) > 0 || self.is_instance(name) {
            Known::Called
        } else if self.engine.config.lists(name) {
            Known::Configured
        } else if self.engine.registry.peers().report_on(name) {
            Known::Heard
        } else {
            Known::Unknown
        }
    }

    /// The first few called or peer-reported services that differ from `name` only in their namespace.
    fn in_other_namespaces(&self, name: &ServiceName) -> Vec<String> {
        let views = self.engine.services().views_after(None).take(COMPARED_MAX);
        let called = views.filter(|view| view.was_called()).map(|view| &view.name);
        let heard = self.engine.registry.peers().services_after(None).take(COMPARED_MAX);
        let plain = plain_of(name.as_str());
        let others: BTreeSet<_> =
            called.chain(heard).filter(|other| *other != name && plain_of(other.as_str()) == plain).collect();
        others.into_iter().take(SIMILAR_MAX).map(ServiceName::to_string).collect()
    }

    /// Similar names among the called, peer-reported and configured services, closest first. A long list
    /// contributes only its first names and those that start like `to`, because every new name in `/v1/acquire` asks.
    fn similar(&self, to: &ServiceName) -> Vec<String> {
        let start = &to.as_str()[..to.as_str().floor_char_boundary(to.as_str().len() / 2)];
        let views = |after: Option<&ServiceName>| self.engine.services().views_after(after).take(COMPARED_MAX);
        let views = views(None).chain(views(ServiceName::parse(start.trim_end_matches('/')).ok().as_ref()));
        let called = views.filter(|view| view.was_called()).map(|view| view.name.as_str());
        let heard = self.engine.registry.peers().services_after(None).take(COMPARED_MAX).map(ServiceName::as_str);
        let listed = || self.engine.config.names();
        let listed =
            listed().take(COMPARED_MAX).chain(listed().filter(|name| name.starts_with(start)).take(COMPARED_MAX));
        let names: BTreeSet<&str> = called.chain(heard).chain(listed).collect();
        let wanted = plain_of(to.as_str()).to_lowercase();
        let mut near: Vec<(f64, &str)> = names
            .into_iter()
            .map(|name| (strsim::jaro_winkler(&wanted, &plain_of(name).to_lowercase()), name))
            .filter(|(likeness, _)| *likeness >= SIMILAR_MIN)
            .collect();
        near.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        near.into_iter().take(SIMILAR_MAX).map(|(_, name)| name.to_owned()).collect()
    }
}

fn kind_count(now: MonoTime, of: &KindFailures) -> KindCount {
    KindCount { kind: of.kind.clone(), calls: of.calls, last_ms: millis(now.since(of.last)), counts: of.counts }
}

fn first_failure(FirstFailure { node, kind, ago }: FirstFailure) -> wire::FirstFailure {
    wire::FirstFailure { node, kind, ago_ms: millis(ago) }
}

/// How alike names must be to be suggested: clap suggests subcommands from 0.7, and names of services share more.
const SIMILAR_MIN: f64 = 0.8;

/// Most names taken from one source for comparison.
const COMPARED_MAX: usize = 256;

/// Most suggestions: a person reads no more.
const SIMILAR_MAX: usize = 3;

/// Most notices in an answer: more than ever occur at once, yet few enough to leave room for services.
const NOTICES_MAX: usize = 48;
