//! Sends proxies' queries and reports to the driver.

use tokio::sync::{mpsc, oneshot};

use crate::mail::{Guidance, Mail, ProxiedCalls, ProxyKind};

/// The driver's mailbox, as proxies need it.
#[derive(Clone, Debug)]
pub(crate) struct DriverHandle {
    pub(crate) mailbox: mpsc::Sender<Mail>,
}

/// The driver cannot answer at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Busy;

impl DriverHandle {
    /// Returns what a proxy should do with calls to a service, or `None` if the service is unknown.
    ///
    /// # Errors
    /// [`Busy`]; the proxy should keep its current state.
    pub(crate) async fn guide(&self, proxy: ProxyKind, service: &str) -> Result<Option<Guidance>, Busy> {
        let (answer, answered) = oneshot::channel();
        let question = Mail::Guide { proxy, service: service.to_owned(), answer };
        self.mailbox.try_send(question).map_err(|_full| Busy)?;
        answered.await.map_err(|_gone| Busy)
    }

    /// Reports the calls since the last report. Call it after every poll of the proxy, even if there were none.
    pub(crate) async fn tell(&self, proxy: ProxyKind, calls: Vec<ProxiedCalls>) {
        self.mailbox.send(Mail::Proxied { proxy, calls }).await.ok();
    }
}
