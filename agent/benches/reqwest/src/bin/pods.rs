//! The caller for the benchmark `pods`. It requests each URL of its input at once, and prints those that succeed.
//!
//! Its arguments are `http1` or `http2`, and `plain` or `balance`. A plain client is still guarded.

use std::error::Error;
use std::time::Duration;

use breaker_reqwest_callers::{client, get};

const TIMEOUT: Duration = Duration::from_secs(2);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let has = |word: &str| std::env::args().any(|argument| argument == word);
    let is_http1 = has("http1");
    let http = client(if has("balance") { "balance" } else { "guarded" }, move |builder| {
        if is_http1 { builder.http1_only() } else { builder }.timeout(TIMEOUT)
    })?;
    println!("ready");
    while let Some(url) = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?.transpose()? {
        let http = http.clone();
        tokio::spawn(async move {
            match get(&http, &url).await {
                Ok(()) => println!("{url}"),
                Err(error) => eprintln!("{url} {error:?}"),
            }
        });
    }
    Ok(())
}
