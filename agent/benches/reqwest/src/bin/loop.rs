//! The caller for the benchmark `adapters`, whose `clients.py` describes its arguments and its input.

use std::error::Error;
use std::time::Duration;

use breaker_reqwest_callers::{client, get};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let (http, url) = (client(&arguments[2], |builder| builder)?, &arguments[3]);
    // The client's own tasks keep running while it waits.
    while let Some(line) = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?.transpose()? {
        let (count, pause_ms) = line.split_once(' ').ok_or("expected two numbers")?;
        let pause = Duration::from_millis(pause_ms.parse()?);
        for _ in 0..count.parse()? {
            get(&http, url).await?;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        println!();
    }
    Ok(())
}
