//! Resolves which layers apply to a service, and merges them.
//!
//! Each key comes from the most specific layer that writes it: the service's own, then patterns from the longest to
//! the shortest, then the ancestors from the nearest to the furthest, then `defaults`, then what is built in.
//!
//! Everything is computed at load time. Patterns can only end in `/*`, so an unlisted service's layers depend only on
//! its nearest listed ancestor, and there are no more results than lines in the file. Equal results are shared, so ten
//! thousand services with one policy store it once. A query takes a few lookups, with no lock or growing cache.
//! A namespace that has keys of its own also gets its own results for all plain keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::name::{ServiceName, levels, namespace_of, plain_of};
use crate::core::policy::Policy;
use crate::core::rate_limit::NAMES_MAX;

use super::contradiction::Check;
use super::effective::Effective;
use super::grpc::{is_standard_service, with_standard_defaults};
use super::health_check::HealthCheck;
use super::interactions::Interactions;
use super::layer::{IN_A_POLICY, Layer, Origin, Written};
use super::normalization::find;
use super::targets::{Targets, root_of};
use crate::config::yaml::error::{Findings, Position};
use crate::config::yaml::lookalike::misquoted;
use crate::config::yaml::section::Found;
use crate::config::yaml::tree::Value;

/// All layers, and what holds for which service. The large tables are shared, because the driver makes a copy for each
/// tuned service.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Services {
    /// The layer of `defaults` first, then those of `services` in the order of the file.
    layers: Arc<[NamedLayer]>,
    /// The number of each key's layer.
    targets: Arc<Targets<u32>>,
    exact: Arc<BTreeMap<Box<str>, Arc<Effective>>>,
    /// It includes the root of each namespace that has keys of its own.
    below: Arc<BTreeMap<Box<str>, Arc<Effective>>>,
    top: Arc<Effective>,
    /// For gRPC's standard services if they are not listed, by the root of their namespace.
    standard: Arc<BTreeMap<Box<str>, Arc<Effective>>>,
    tuned: BTreeMap<Box<str>, Arc<Tuned>>,
}

/// The settings of a service that automatic tuning has changed.
#[derive(Debug, PartialEq)]
struct Tuned {
    /// The tuned keys, merged over those of the file.
    layer: Layer,
    effective: Effective,
}

/// One layer as it is written in the file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NamedLayer {
    /// The service or pattern; `defaults` for the first.
    pub(crate) name: String,
    pub(crate) written: Layer,
}

/// The `services` section as read.
#[derive(Debug)]
pub(crate) struct Listed<'a> {
    /// The key of the layer's policy, for messages.
    key: String,
    name: String,
    /// Where its name is written.
    position: Position,
    circuit_breaker: Option<Found<'a>>,
}

impl<'a> Listed<'a> {
    /// The entries of `services`.
    pub(crate) fn read(found: &Found<'a>, findings: &mut Findings) -> Vec<Self> {
        let entries = found.entries(findings);
        let is_shown_longer =
            |found: &Found<'_>| !matches!(&found.node.value, Value::Map(entries) if !entries.is_empty());
        let shown_longer = entries.iter().filter(|(_, found)| is_shown_longer(found)).count();
        let values = found.node.count() + 2 * shown_longer;
        if values > VALUES_MAX {
            found.complain(findings, format!("at most {VALUES_MAX} keys and values, aliases expanded, got {values}"));
            return Vec::new();
        }
        if entries.len() > SERVICES_MAX {
            found.complain(findings, format!("at most {SERVICES_MAX} services and patterns, got {}", entries.len()));
            return Vec::new();
        }
        let listed = entries.into_iter().map(|(key, found)| {
            let section = found.section_among(&["circuit_breaker"], IN_A_POLICY, findings);
            if let Some(odd) = misquoted(&key.text).filter(|_| !key.quoted) {
                findings.add(key.position, &found.key, format!("the name has {odd}"));
            }
            let circuit_breaker = section.found("circuit_breaker");
            Self {
                key: format!("{}.circuit_breaker", found.key),
                name: key.text.clone(),
                position: key.position,
                circuit_breaker,
            }
        });
        listed.collect()
    }
}

impl Services {
    /// Parses and merges all layers.
    pub(crate) fn build(defaults: Option<&Found<'_>>, listed: Vec<Listed<'_>>, findings: &mut Findings) -> Self {
        let key = defaults.map_or_else(|| "circuit_breaker".to_owned(), |found| found.key.clone());
        let written = defaults.map(|found| Layer::read(found, 0, findings)).unwrap_or_default();
        let mut keys = vec![key];
        let mut layers = vec![NamedLayer { name: "defaults".to_owned(), written }];
        let mut targets = Targets::default();
        let mut limited = 0;
        let position = listed.first().map(|first| first.position);
        for (number, listed) in (1..).zip(listed) {
            let mut read = listed.circuit_breaker.as_ref().map(|found| Layer::read(found, number, findings));
            if let Some((_, depth)) = read.as_mut().and_then(|layer| layer.rate_limit.as_mut()?.value.as_mut()) {
                *depth = listed.name.split('/').count();
                limited += 1;
                if limited == NAMES_MAX + 1 {
                    findings.add(
                        listed.position,
                        &listed.key,
                        format!("at most {NAMES_MAX} services may set rate_limit"),
                    );
                }
            }
            if let Err(wrong) = targets.insert(&listed.name, number) {
                findings.add(listed.position, &format!("services.{}", listed.name), wrong);
            }
            keys.push(listed.key);
            layers.push(NamedLayer { name: listed.name, written: read.unwrap_or_default() });
        }
        let (namespaces, plain) = (targets.roots().len(), targets.keys().filter(|key| root_of(key).is_empty()).count());
        if let Some(position) = position.filter(|_| namespaces * plain > COMBINATIONS_MAX) {
            let limit = format!("at most {COMBINATIONS_MAX} combinations of a namespace and a key without one");
            findings.add(position, "services", format!("{limit}, got {namespaces} namespaces and {plain} keys"));
            targets = Targets::default();
        }
        let top = Arc::new(Effective::of(&Layer::default()));
        let mut services = Self {
            layers: layers.into(),
            targets: Arc::new(targets),
            exact: Arc::default(),
            below: Arc::default(),
            top,
            standard: Arc::default(),
            tuned: BTreeMap::new(),
        };
        services.work_out(&keys, findings);
        services
    }

    /// Returns a service's effective settings.
    pub(crate) fn effective(&self, service: &ServiceName) -> &Effective {
        if let Some(tuned) = find(&self.tuned, service.as_str()) {
            return &tuned.effective;
        }
        let name = self.key_of(service);
        let unlisted = || if is_standard_service(name) { &self.standard } else { &self.below }.get(root_of(name));
        self.listed(name).or_else(unlisted).unwrap_or(&self.top)
    }

    /// The name under which a service's settings are stored.
    fn key_of<'s>(&self, service: &'s ServiceName) -> &'s str {
        let name = service.as_str();
        if self.below.contains_key(root_of(name)) { name } else { plain_of(name) }
    }

    fn listed(&self, name: &str) -> Option<&Arc<Effective>> {
        find(&self.exact, name).or_else(|| levels(name).skip(1).find_map(|path| find(&self.below, path)))
    }

    /// The keys that set `shared`, and its value for all other services.
    pub(crate) fn sharing(&self) -> (Targets<bool>, bool) {
        let of = |number: u32| Some(self.layers.get(usize::try_from(number).ok()?)?.written.shared.as_ref()?.value);
        (self.targets.filter_map(|_, number| of(number)), of(0).unwrap_or(false))
    }

    /// Whether any policy may be changed by what the agent has learned.
    pub(crate) fn tune(&self) -> bool {
        let all = self.exact.values().chain(self.below.values()).chain([&self.top]);
        all.into_iter().any(|effective| effective.tune.is_some())
    }

    /// Returns a copy with `policy` layered over a service's settings, or `None` if they contradict each other.
    pub(crate) fn tuned(&self, service: &ServiceName, policy: &Found<'_>) -> Option<Self> {
        let mut findings = Findings::default();
        let (mut layer, below) = (Layer::read(policy, TUNED_LAYER, &mut findings), self.merged(service));
        // Adaptive detection keeps the sensitivity that the file gives it.
        if layer.is_adaptive() && below.is_adaptive() {
            layer.detection.clone_from(&below.detection);
        }
        let layer = layer.over(below);
        let effective = effective_of(&layer, is_standard_service(service.as_str()));
        Check { layer: &layer, policy: &effective.policy, keys: &[] }.run(&mut findings);
        let mut tuned = self.clone();
        tuned.tuned.insert(service.as_str().into(), Arc::new(Tuned { layer, effective }));
        (findings.count() == 0).then_some(tuned)
    }

    /// Whether a service is listed, matches a pattern, or is below one that is listed.
    pub(crate) fn lists(&self, service: &ServiceName) -> bool {
        let name = self.key_of(service);
        ["", root_of(name)].iter().any(|root| self.targets.patterns.contains_key(*root)) || self.listed(name).is_some()
    }

    pub(crate) fn has_entry(&self, service: &ServiceName) -> bool {
        let numbers = self.targets.matching(Some(service.as_str()), levels(service.as_str()).skip(1));
        numbers
            .into_iter()
            .filter_map(|number| self.layers.get(number as usize))
            .any(|layer| plain_of(&layer.name) != "*" && layer.name != "*")
    }

    /// The merged policy of a service, including automatic tuning.
    pub(crate) fn interactions(&self, service: &ServiceName) -> Interactions<'_> {
        let name = service.as_str();
        Interactions {
            layer: find(&self.tuned, name).map_or_else(|| self.merged(service), |tuned| tuned.layer.clone()),
            policy: &self.effective(service).policy,
            order: self.layers_of(Some(name), levels(name).skip(1)),
        }
    }

    /// Every merged policy that the file can give a service.
    pub(crate) fn all_interactions(&self) -> impl Iterator<Item = Interactions<'_>> {
        let top = (self.layers_of(None, std::iter::empty()), &self.top);
        let exact = self.exact.iter().map(|(name, of)| (self.layers_of(Some(name), levels(name).skip(1)), of));
        let below = self.below.iter().map(|(base, of)| (self.layers_of(None, levels(base)), of));
        let all = exact.chain(below).chain([top]);
        all.map(|(order, of)| Interactions { layer: self.merge(order.clone()), policy: &of.policy, order })
    }

    /// The merged layer of a service, as the file has it.
    pub(crate) fn merged(&self, service: &ServiceName) -> Layer {
        self.merge(self.layers_of(Some(service.as_str()), levels(service.as_str()).skip(1)))
    }

    /// How a service that the file names is pinged, if it is.
    pub(crate) fn health_check(&self, service: &ServiceName) -> Option<HealthCheck> {
        self.written_check(service).and_then(|(check, _)| check.ok())
    }

    /// Returns the health check, or why it is invalid, with its origin.
    fn written_check(&self, service: &ServiceName) -> Option<(Result<HealthCheck, String>, Origin)> {
        let Written { value, origin } = self.merged(service).health_check?;
        let own = find(&self.targets.names, service.as_str());
        let origin = origin?;
        Some((value?.of(service, own == Some(&origin.layer))?, origin))
    }

    pub(crate) fn unused_keys(&self, services: &[ServiceName]) -> Vec<&str> {
        let names = services.iter().map(ServiceName::as_str);
        let used: BTreeSet<u32> = names.flat_map(|name| self.layers_of(Some(name), levels(name).skip(1))).collect();
        let unused = (0..).zip(self.layers.iter()).skip(1).filter(|(number, _)| !used.contains(number));
        unused.map(|(_, layer)| layer.name.as_str()).collect()
    }

    pub(crate) fn layers(&self) -> &[NamedLayer] {
        &self.layers
    }

    pub(crate) fn has_caps(&self) -> bool {
        self.any(|effective| effective.policy.max_concurrent.is_some() || effective.policy.rate_limit.is_some())
    }

    pub(crate) fn has_fallbacks(&self) -> bool {
        self.any(|effective| effective.fallback.is_some())
    }

    fn any(&self, test: impl Fn(&Effective) -> bool) -> bool {
        self.exact.values().chain(self.below.values()).chain([&self.top]).any(|effective| test(effective))
    }

    /// The effective settings of `defaults` alone.
    pub(crate) fn defaults(&self) -> Effective {
        Effective::of(&self.merge(vec![0]))
    }

    fn work_out(&mut self, keys: &[String], findings: &mut Findings) {
        let mut shared = Interner::default();
        let mut share = |layers, is_standard| {
            let layer = self.merge(layers);
            let effective = shared.one(effective_of(&layer, is_standard));
            Check { layer: &layer, policy: &effective.policy, keys }.run(findings);
            effective
        };
        let top = share(self.layers_of(None, std::iter::empty()), false);
        let mut exact = BTreeMap::new();
        let mut below = BTreeMap::new();
        let roots = self.targets.roots();
        let in_all_namespaces = |key: &str| -> Vec<Box<str>> {
            let roots = namespace_of(key).is_none().then_some(&roots).into_iter().flatten().copied();
            [""].into_iter().chain(roots).map(|root| [root, key].concat().into()).collect()
        };
        for name in self.targets.names.keys().flat_map(|name| in_all_namespaces(name)) {
            exact.insert(
                name.clone(),
                share(self.layers_of(Some(&name), levels(&name).skip(1)), is_standard_service(&name)),
            );
        }
        for base in self.targets.keys().chain([""]).flat_map(in_all_namespaces).filter(|base| !base.is_empty()) {
            below.insert(base.clone(), share(self.layers_of(None, levels(&base)), is_standard_service(&base)));
        }
        let standard = in_all_namespaces("").into_iter().map(|root| {
            let effective = share(self.layers_of(None, [&*root].into_iter()), true);
            (root, effective)
        });
        self.standard = Arc::new(standard.collect());
        (self.top, self.exact, self.below) = (top, Arc::new(exact), Arc::new(below));
        self.complain_of_checks(keys, findings);
    }

    /// Reports invalid health checks, once each however many instances inherit them.
    fn complain_of_checks(&self, keys: &[String], findings: &mut Findings) {
        let mut complained_of = BTreeSet::new();
        for service in self.targets.names.keys().filter_map(|name| ServiceName::parse(name).ok()) {
            let Some((Err(fault), origin)) = self.written_check(&service) else { continue };
            if complained_of.insert(origin) {
                let above = usize::try_from(origin.layer).ok().and_then(|layer| keys.get(layer));
                findings.add(origin.position, &format!("{}.health_check", above.map_or("", String::as_str)), fault);
            }
        }
    }

    /// The numbers of the layers that hold, the most specific first.
    fn layers_of<'a>(&self, own: Option<&'a str>, above: impl Iterator<Item = &'a str>) -> Vec<u32> {
        self.targets.matching(own, above).into_iter().chain([0]).collect()
    }

    fn merge(&self, layers: Vec<u32>) -> Layer {
        let written = layers.into_iter().rev().filter_map(|number| self.layers.get(usize::try_from(number).ok()?));
        written.fold(Layer::default(), |below, entry| entry.written.clone().over(below))
    }
}

fn effective_of(layer: &Layer, is_standard_service: bool) -> Effective {
    if is_standard_service { Effective::of(&with_standard_defaults(layer.clone())) } else { Effective::of(layer) }
}

/// Interns equal values by their printed form, because policies have no ordering.
#[derive(Default)]
struct Interner {
    policies: BTreeMap<String, (usize, Arc<Policy>)>,
    all: BTreeMap<(usize, String), Arc<Effective>>,
}

impl Interner {
    fn one(&mut self, mut effective: Effective) -> Arc<Effective> {
        let number = self.policies.len();
        let policy = self.policies.entry(format!("{:?}", effective.policy));
        let (number, policy) = policy.or_insert_with(|| (number, Arc::clone(&effective.policy)));
        effective.policy = Arc::clone(policy);
        let key = (*number, format!("{:?} {:?} {:?}", effective.tune, effective.fallback, effective.monitoring));
        Arc::clone(self.all.entry(key).or_insert_with(|| Arc::new(effective)))
    }
}

/// The layer number of tuned keys. No layer of a file has it.
pub(crate) const TUNED_LAYER: u32 = u32::MAX;

/// Most keys and values of all services: forty for each of ten thousand, of which a page of `config show` has as many.
pub(crate) const VALUES_MAX: usize = 400_000;

/// Most plain keys times namespaces with keys of their own. Loading merges each combination, as it does each service.
const COMBINATIONS_MAX: usize = 5 * SERVICES_MAX;

/// Most services and patterns listed: as many as the registry holds.
pub(crate) const SERVICES_MAX: usize = 10_000;
