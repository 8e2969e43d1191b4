//! What the two callers share.

use breaker_client::Client;
use breaker_client::middleware::BreakerMiddleware;
use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, Result};

/// Returns the client of a mode: `plain`, `guarded` or `balance`.
pub fn client(
    mode: &str,
    configure: impl Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder + Send + Sync + 'static,
) -> reqwest::Result<ClientWithMiddleware> {
    let guard = || BreakerMiddleware::by_host(Client::connect_default());
    match mode {
        "balance" => guard().balance(configure).build(),
        "guarded" => Ok(ClientBuilder::new(configure(reqwest::Client::builder()).build()?).with(guard()).build()),
        _ => Ok(configure(reqwest::Client::builder()).build()?.into()),
    }
}

/// Reads a whole response, whose status must be good.
pub async fn get(http: &ClientWithMiddleware, url: &str) -> Result<()> {
    http.get(url).send().await?.error_for_status()?.bytes().await?;
    Ok(())
}
