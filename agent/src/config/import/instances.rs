//! Groups resilience4j's settings by instance, and finds the shared configurations that each inherits from.
//!
//! The rules are those of the `Common…ConfigurationProperties` classes of resilience4j 2.4.

use std::collections::{BTreeMap, BTreeSet};

use super::notes::Notes;
use super::properties::{Element, Property};
use crate::config::yaml::foreign::letters;

/// The settings of one instance or configuration, by their uniform key.
pub(super) type Layer<'a> = BTreeMap<String, &'a Property>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Module {
    CircuitBreaker,
    TimeLimiter,
    Bulkhead,
}

#[derive(Default)]
pub(super) struct Instances<'a> {
    instances: BTreeMap<(Module, String), Layer<'a>>,
    configs: BTreeMap<(Module, String), Layer<'a>>,
    /// Each with its first setting.
    instance_names: BTreeMap<&'a Element, &'a Property>,
    breaker_config_names: BTreeMap<&'a Element, &'a Property>,
}

impl<'a> Instances<'a> {
    pub(super) fn of(properties: &'a [Property], has_limits: bool) -> Self {
        let mut all = Self::default();
        for property in properties {
            let [_, module, group, name, key @ ..] = property.path.as_slice() else { continue };
            let module = match module.uniform.as_str() {
                "circuitbreaker" => Module::CircuitBreaker,
                "timelimiter" if has_limits => Module::TimeLimiter,
                "bulkhead" if has_limits => Module::Bulkhead,
                _ => continue,
            };
            let (layers, names) = match group.uniform.as_str() {
                "instances" | "backends" => (&mut all.instances, Some(&mut all.instance_names)),
                "configs" => {
                    (&mut all.configs, (module == Module::CircuitBreaker).then_some(&mut all.breaker_config_names))
                }
                _ => continue,
            };
            if let Some(names) = names {
                names.entry(name).or_insert(property);
            }
            let key = key.iter().map(|element| element.uniform.as_str()).collect();
            layers.entry((module, name.uniform.clone())).or_default().insert(key, property);
        }
        all
    }

    /// The instances, and the breakers' configurations that are nobody's base: those apply to the instance of their name.
    pub(super) fn names(&self) -> BTreeMap<&'a Element, &'a Property> {
        let bases = self
            .instances
            .iter()
            .chain(&self.configs)
            .filter_map(|((module, _), layer)| layer.get(BASE).filter(|_| *module == Module::CircuitBreaker));
        let bases: BTreeSet<&str> = bases.map(|base| base.value.as_str()).chain([DEFAULT]).collect();
        let direct = self.breaker_config_names.iter().filter(|(name, _)| !bases.contains(name.text.as_str()));
        direct.chain(&self.instance_names).map(|(name, first)| (*name, *first)).collect()
    }

    /// The layers of a name, the strongest first. Empty if the module does not mention it.
    pub(super) fn layers(&self, module: Module, name: &str, notes: &mut Notes) -> Vec<&Layer<'a>> {
        let config = |name: &str| self.configs.get(&(module, name.to_owned()));
        let direct = config(name).filter(|_| module == Module::CircuitBreaker);
        let instance = self.instances.get(&(module, name.to_owned()));
        let mut layers = Vec::from_iter(instance.or(direct));
        while let Some(base) = layers.last().and_then(|layer| layer.get(BASE)).filter(|base| !base.value.is_empty()) {
            match config(&base.value).or_else(|| config(&letters(&base.value))) {
                Some(layer) if layers.len() < LAYERS_MAX => {
                    notes.mark_used(base);
                    layers.push(layer);
                }
                _ => {
                    notes.omit(base, "the files do not define this configuration, or it inherits from itself");
                    return layers;
                }
            }
        }
        // A breaker's shared configuration does not inherit from `default`. Those of the other modules do.
        if module == Module::CircuitBreaker && instance.is_some() && layers.len() == 1 {
            layers.extend(direct.or_else(|| config(DEFAULT)));
        } else if module != Module::CircuitBreaker && instance.is_some() {
            layers.extend(config(DEFAULT));
        }
        layers
    }
}

pub(super) const DEFAULT: &str = "default";

const BASE: &str = "baseconfig";

const LAYERS_MAX: usize = 16;
