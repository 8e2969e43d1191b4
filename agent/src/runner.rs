//! Keeps slow work away from the tasks that answer calls.

/// Where work that may block is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// On another thread.
    Blocking,
    /// In place, which keeps a simulation deterministic.
    Inline,
}

impl Runner {
    /// Returns the result of `work`, or the message of its panic.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        match self {
            Self::Blocking => tokio::task::spawn_blocking(work).await.unwrap_or_else(|death| Err(death.to_string())),
            Self::Inline => work(),
        }
    }
}
