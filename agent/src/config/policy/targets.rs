//! The keys of `services`, and the order in which they apply to a service.

use std::collections::{BTreeMap, BTreeSet};

use super::normalization::find;
use crate::config::yaml::tree::quoted;
use crate::core::name::{Namespace, SEGMENTS_MAX, ServiceName, namespace_of, plain_of};

/// A value for each listed service and pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Targets<T> {
    pub(crate) names: BTreeMap<Box<str>, T>,
    /// Keyed by the prefix before `/*`. The key for `*` is empty, and that for `staging**` is `staging*`.
    pub(crate) patterns: BTreeMap<Box<str>, T>,
}

impl<T: Copy> Targets<T> {
    /// Adds a key of `services`, or returns why it is invalid.
    pub(crate) fn insert(&mut self, key: &str, value: T) -> Result<(), String> {
        if key == "*" || key.strip_suffix("**").is_some_and(|namespace| Namespace::parse(namespace).is_ok()) {
            self.patterns.insert(key[..key.len() - 1].into(), value);
            return Ok(());
        }
        let (base, is_pattern) = key.strip_suffix("/*").map_or((key, false), |base| (base, true));
        let has_star = |text: &str| text.starts_with('*') || text.ends_with('*') || plain_of(text).contains('*');
        if base.split('/').any(has_star) {
            return Err(format!(
                "a pattern is a path with /* at its end such as payments/*, or * alone, got {}",
                quoted(key)
            ));
        }
        ServiceName::parse(base).map_err(|error| error.to_string())?;
        if is_pattern && base.split('/').count() >= SEGMENTS_MAX {
            return Err(format!("can never match: a service name is limited to {SEGMENTS_MAX} segments"));
        }
        let table = if is_pattern { &mut self.patterns } else { &mut self.names };
        table.insert(base.into(), value);
        Ok(())
    }

    /// The values that apply to a service with these ancestors, the most specific first. A key with the service's
    /// namespace comes just before the same key without.
    pub(crate) fn matching<'a>(&self, own: Option<&'a str>, above: impl Iterator<Item = &'a str>) -> Vec<T> {
        let mut above: Vec<&str> = above.collect();
        let root = root_of(own.or(above.first().copied()).unwrap_or_default());
        above.retain(|base| *base != root);
        let forms = |key: &'a str| namespace_of(key).map(|_| key).into_iter().chain([plain_of(key)]);
        let own = own.into_iter().flat_map(forms).filter_map(|name| find(&self.names, name));
        let bases = above.iter().copied().chain([root]).flat_map(forms);
        let patterns = bases.filter_map(|base| find(&self.patterns, base));
        let ancestors = above.iter().copied().flat_map(forms).filter_map(|name| find(&self.names, name));
        own.chain(patterns).chain(ancestors).copied().collect()
    }

    pub(crate) fn filter_map<U>(&self, keep: impl Fn(&str, T) -> Option<U>) -> Targets<U> {
        let kept = |table: &BTreeMap<Box<str>, T>| {
            table.iter().filter_map(|(key, value)| Some((key.clone(), keep(key, *value)?))).collect()
        };
        Targets { names: kept(&self.names), patterns: kept(&self.patterns) }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.names.keys().chain(self.patterns.keys()).map(|key| &**key)
    }

    /// The roots of the namespaces that have keys of their own.
    pub(crate) fn roots(&self) -> BTreeSet<&str> {
        self.keys().map(root_of).filter(|root| !root.is_empty()).collect()
    }
}

/// What precedes the plain name, such as `staging*`. It is empty without a namespace.
pub(crate) fn root_of(name: &str) -> &str {
    &name[..name.len() - plain_of(name).len()]
}
