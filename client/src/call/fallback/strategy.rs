//! One fallback, from the application's code or from the policy.

use futures_util::future::BoxFuture;

use super::cache::ResponseCache;
use super::choice::Ranking;
use crate::call::service::Service;
use crate::client::Client;
use crate::wire::FallbackKind;

pub(super) enum Strategy<T> {
    Cached(ResponseCache<T>),
    Default(T),
    Degraded(Box<dyn Fn() -> BoxFuture<'static, Option<T>> + Send + Sync>),
    /// Without a ranking, they are tried in their order.
    Alternatives(Vec<Service>, Option<Box<Ranking>>),
    Off,
}

impl<T> Strategy<T> {
    pub(super) fn in_order(client: &Client, paths: &[impl AsRef<str>]) -> Self {
        Self::Alternatives(paths.iter().map(|path| client.service(path)).collect(), None)
    }

    pub(super) fn best_of(client: &Client, paths: &[impl AsRef<str>]) -> Self {
        let ranking = Ranking::among(paths.len(), client.random().into());
        Self::Alternatives(paths.iter().map(|path| client.service(path)).collect(), Some(Box::new(ranking)))
    }

    pub(super) fn kind(&self) -> FallbackKind {
        match self {
            Self::Cached(_) => FallbackKind::Cached,
            Self::Default(_) => FallbackKind::Default,
            Self::Degraded(_) => FallbackKind::Degraded,
            Self::Alternatives(..) => FallbackKind::Alternative,
            Self::Off => FallbackKind::Off,
        }
    }
}
