//! Sends proxies' queries and reports to the driver.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use crate::core::name::ServiceName;
use crate::core::proxy::{Gates, Guidance, ProxyId};
use crate::counters::Counters;
use crate::mail::{Mail, ProxyMail};

/// The driver's mailbox and the counters, as proxies need them.
#[derive(Clone, Debug)]
pub(crate) struct DriverHandle {
    pub(crate) mailbox: mpsc::Sender<Mail>,
    pub(crate) counters: Arc<Counters>,
}

/// The driver has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stopped;

impl DriverHandle {
    /// Returns what a proxy should do with calls to a service or instance, or `None` if no level of it is known.
    pub(crate) async fn guide(&self, proxy: ProxyId, service: &ServiceName) -> Result<Option<Guidance>, Stopped> {
        self.ask(proxy, |answer| ProxyMail::Guide { service: service.clone(), answer }).await
    }

    pub(crate) async fn gates(&self, proxy: ProxyId) -> Result<Gates, Stopped> {
        self.ask(proxy, |answer| ProxyMail::Gates { answer }).await
    }

    /// Waits for room in the mailbox, because a proxy forwards the call if it gets an error.
    pub(crate) async fn ask<T>(
        &self,
        proxy: ProxyId,
        question: impl FnOnce(oneshot::Sender<T>) -> ProxyMail,
    ) -> Result<T, Stopped> {
        let (answer, answered) = oneshot::channel();
        self.send(proxy, question(answer)).await;
        answered.await.map_err(|_closed| Stopped)
    }

    pub(crate) async fn send(&self, proxy: ProxyId, mail: ProxyMail) {
        self.mailbox.send(Mail::Proxy(proxy, mail)).await.ok();
    }
}
