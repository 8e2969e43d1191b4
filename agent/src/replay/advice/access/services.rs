//! Collects the calls of several files by service, within limits.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use super::entry::Entry;
use super::field::Role;
use super::hangs::{self, Untimed};
use super::{InstanceAttempt, Logged, ServiceCalls};
use crate::core::name::ServiceName;
use crate::proxies::attempt::Attempt;
use crate::proxies::log_batch::unescaped;
use crate::proxies::uploads::RequestSizes;

#[derive(Debug, Default)]
pub(super) struct Services {
    by_name: BTreeMap<String, Collected>,
    /// The latest service of each of Traefik's routers and Istio's pods. Traefik logs only the router while a service has
    /// no healthy instance, and Istio does not log the service of an inbound call without mutual TLS.
    by_alias: BTreeMap<String, String>,
    /// Calls dropped with rarely called services.
    pub(super) evicted: u64,
}

#[derive(Debug, Default)]
struct Collected {
    calls: ServiceCalls,
    instances: BTreeMap<String, u16>,
    /// The logged second and the index of each call in the current file, while all its times are whole seconds.
    seconds: Vec<(u32, u32)>,
    has_fractions: bool,
    /// Calls without a duration whose callers left.
    untimed_left: u64,
    sizes: RequestSizes,
}

impl Services {
    pub(super) fn add(&mut self, entry: &Entry<'_>) {
        let (alias, is_certain) = match entry.inbound_by {
            Some(role) => (entry.instance, role == Role::ServerName),
            None => (entry.router, entry.named_by == Some(Role::Upstream)),
        };
        if let Some(alias) = alias.filter(|_| is_certain)
            && self.by_alias.get(alias).map_or(self.by_alias.len() < SERVICES_MAX, |known| *known != entry.service)
            && ServiceName::parse_plain(alias).and(ServiceName::parse_plain(&entry.service)).is_ok()
        {
            self.by_alias.insert(alias.to_owned(), entry.service.to_string());
        }
        let known = alias.filter(|_| !is_certain).and_then(|alias| self.by_alias.get(alias));
        let name = known.map_or(&*entry.service, String::as_str);
        if let Some(service) = self.by_name.get_mut(name) {
            service.add(entry);
            return;
        }
        let name = ServiceName::fitted(&unescaped(name)).map(|name| name.to_string()).unwrap_or_default();
        if self.by_name.len() >= SERVICES_MAX && !self.by_name.contains_key(&name) {
            self.evict_rare();
        }
        self.by_name.entry(name).or_default().add(entry);
    }

    pub(super) fn end_file(&mut self) {
        self.by_name.values_mut().for_each(Collected::spread);
    }

    /// Returns the services, those with the most failures first.
    pub(super) fn finish(self) -> (Vec<ServiceCalls>, Untimed) {
        let mut untimed = Untimed::default();
        let finished = self.by_name.into_iter().map(|(service, Collected { mut calls, untimed_left, .. })| {
            calls.calls.sort_by_key(|call| call.began_ms);
            if untimed_left > 0 {
                untimed.left += untimed_left;
                untimed.hung += hangs::mark(&mut calls.calls);
            }
            let failed = calls.calls.iter().filter(|call| call.has_failed()).count();
            ServiceCalls { service, failed, ..calls }
        });
        let mut services: Vec<ServiceCalls> = finished.collect();
        services.sort_by_key(|service| std::cmp::Reverse(service.failed));
        (services, untimed)
    }

    /// Drops the less called half of the services, so that a scanner's host names cannot displace busy ones.
    fn evict_rare(&mut self) {
        let mut counts: Vec<usize> = self.by_name.values().map(|service| service.calls.calls.len()).collect();
        let median = *counts.select_nth_unstable(SERVICES_MAX / 2).1;
        self.evicted += counts.iter().filter(|count| **count <= median).sum::<usize>() as u64;
        self.by_name.retain(|_, service| service.calls.calls.len() > median);
    }
}

impl Collected {
    fn add(&mut self, entry: &Entry<'_>) {
        self.has_fractions |= !entry.logged_ms.is_multiple_of(1_000);
        if !self.has_fractions {
            // Both fit: the second only groups calls, and there are at most ten million.
            self.seconds.push(((entry.logged_ms / 1_000) as u32, self.calls.calls.len() as u32));
        }
        let mut attempt = entry.attempt;
        match (attempt, entry.request_bytes) {
            (Attempt::Http(200..) | Attempt::Grpc(_), Some(bytes)) => self.sizes.record_answered(bytes),
            (Attempt::CallerLeft, Some(bytes)) if self.sizes.is_upload(bytes) => attempt = Attempt::UploadCancelled,
            _ => {}
        }
        self.untimed_left += u64::from(attempt == Attempt::CallerLeft && entry.took_ms.is_none());
        self.calls.is_timed |= entry.took_ms.is_some();
        let mut retries = None;
        if !entry.retries.is_empty() {
            let attempts = entry.retries.iter().map(|(instance, attempt)| self.attempt(*instance, *attempt)).collect();
            self.calls.retries.push(attempts);
            retries = NonZeroU32::new(self.calls.retries.len() as u32);
        }
        let last = self.attempt(entry.instance, attempt);
        self.calls.calls.push(Logged { began_ms: entry.began_ms, took_ms: entry.took_ms.unwrap_or(0), last, retries });
    }

    fn attempt(&mut self, instance: Option<&str>, attempt: Attempt) -> InstanceAttempt {
        InstanceAttempt { attempt, instance: instance.and_then(|name| self.instance(name)) }
    }

    fn instance(&mut self, name: &str) -> Option<u16> {
        if let Some(index) = self.instances.get(name) {
            return Some(*index);
        }
        let index = u16::try_from(self.instances.len()).ok().filter(|index| *index < INSTANCES_MAX)?;
        ServiceName::parse_plain(name).ok()?;
        self.instances.insert(name.to_owned(), index);
        self.calls.instances.push(name.to_owned());
        Some(index)
    }

    /// Spreads the calls of each second across it in their order, if the file has only whole seconds.
    fn spread(&mut self) {
        let mut seconds = std::mem::take(&mut self.seconds);
        if std::mem::take(&mut self.has_fractions) {
            return;
        }
        seconds.sort_unstable();
        for second in seconds.chunk_by(|one, next| one.0 == next.0) {
            for (rank, (_, index)) in (0..).zip(second) {
                self.calls.calls[*index as usize].began_ms += rank * 1_000 / second.len() as u64;
            }
        }
    }
}

/// Most services kept at a time: five times what an agent keeps, because callers choose host names.
pub(super) const SERVICES_MAX: usize = 50_000;

/// Most instances of a service: half of the names that an agent keeps. Calls to others count against the service.
pub(super) const INSTANCES_MAX: u16 = 5_000;
