//! Sends proxies' queries and reports to the driver.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use crate::core::name::ServiceName;
use crate::counters::Counters;
use crate::mail::{Guidance, Mail, ProxiedCalls, ProxyId};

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
    /// Returns what a proxy should do with calls to a service, or `None` if the service is unknown. It waits for room
    /// in the mailbox, because a proxy forwards the call if it gets an error.
    pub(crate) async fn guide(&self, proxy: ProxyId, service: &str) -> Result<Option<Guidance>, Stopped> {
        let (answer, answered) = oneshot::channel();
        let question = Mail::Guide { proxy, service: service.to_owned(), answer };
        self.mailbox.send(question).await.map_err(|_closed| Stopped)?;
        answered.await.map_err(|_closed| Stopped)
    }

    /// Like [`Self::guide`], but an instance that is not tracked gets the guidance of its nearest known ancestor.
    pub(crate) async fn guide_nearest(&self, proxy: ProxyId, service: &str) -> Result<Option<Guidance>, Stopped> {
        for name in std::iter::successors(ServiceName::parse(service).ok(), ServiceName::parent) {
            if let Some(guidance) = self.guide(proxy, name.as_str()).await? {
                return Ok(Some(guidance));
            }
        }
        Ok(None)
    }

    /// Reports the calls since the last report. Call it after every poll of the proxy, even if there were none.
    pub(crate) async fn tell(&self, proxy: ProxyId, calls: Vec<ProxiedCalls>) {
        self.mailbox.send(Mail::Proxied { proxy, calls }).await.ok();
    }
}
