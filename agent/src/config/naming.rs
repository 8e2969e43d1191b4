//! Resolves a caller's name for a service to the agent's full name, which includes the namespace.
//!
//! The name of the service that a program provides is resolved in the same way. So a root cause can be traced from one
//! namespace into another only if the service at which the calls cross is `shared`.

use std::borrow::Cow;
use std::sync::Arc;

use super::policy::targets::Targets;
use crate::core::name::{NAME_MAX, NAMESPACE_MAX, Namespace, ServiceName, levels, namespace_of, plain_of};

/// Resolves the names of one namespace's callers. It is cheap to clone, and does not keep the configuration alive.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Naming {
    namespace: Option<Namespace>,
    shared: Arc<Targets<bool>>,
    is_shared_by_default: bool,
}

impl Naming {
    pub(super) fn new(shared: Targets<bool>, is_shared_by_default: bool) -> Self {
        Self { namespace: None, shared: Arc::new(shared), is_shared_by_default }
    }

    pub(super) fn within(&self, namespace: Option<&Namespace>) -> Self {
        Self { namespace: namespace.cloned(), ..self.clone() }
    }

    pub fn has_namespace(&self) -> bool {
        self.namespace.is_some()
    }

    /// Adds the namespace, unless the name has one or its service is shared. An invalid name stays invalid.
    pub fn resolve(&self, name: &mut String) {
        if let Cow::Owned(full) = self.resolved(name) {
            *name = full;
        }
    }

    /// Like [`Self::resolve`]. Returns `None` if the name becomes too long.
    pub fn service(&self, name: ServiceName) -> Option<ServiceName> {
        match self.resolved(name.as_str()) {
            Cow::Owned(full) => ServiceName::parse(&full).ok(),
            Cow::Borrowed(_) => Some(name),
        }
    }

    /// Returns the plain name by which these callers reach a service, if there is one.
    pub fn local<'n>(&self, full: &'n str) -> Option<&'n str> {
        Some(plain_of(full)).filter(|plain| self.resolved(plain) == full)
    }

    /// Removes these callers' namespace from a name in an answer.
    pub fn shorten<'n>(&self, full: &'n str) -> &'n str {
        if namespace_of(full) == self.namespace.as_ref().map(Namespace::as_str) { plain_of(full) } else { full }
    }

    /// Whether both resolve every name alike. The keys of other namespaces do not matter.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let rules = |of: &Self| {
            let own = of.namespace.clone()?;
            let applies = |key: &str| namespace_of(key).is_none_or(|namespace| namespace == own.as_str());
            let shared = of.shared.filter_map(|key, is_shared| applies(key).then_some(is_shared));
            Some((own, shared, of.is_shared_by_default))
        };
        self == other || rules(self) == rules(other)
    }

    fn resolved<'n>(&self, name: &'n str) -> Cow<'n, str> {
        let namespace = self.namespace.as_ref().filter(|_| !name.is_empty() && namespace_of(name).is_none());
        let full = namespace.map(|namespace| namespace.qualify(name)).filter(|full| !self.is_shared(full));
        full.map_or(Cow::Borrowed(name), Cow::Owned)
    }

    pub(super) fn is_shared(&self, full: &str) -> bool {
        // The name is not validated yet, so it may have any number of levels.
        let fits = full.len() <= NAMESPACE_MAX + 1 + NAME_MAX;
        let written = || self.shared.matching(Some(full), levels(full).skip(1)).first().copied();
        fits && written().unwrap_or(self.is_shared_by_default)
    }
}
