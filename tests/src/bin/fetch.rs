//! `fetch URL`: the command that the tests guard with `breakerctl run`, on machines without curl.
//!
//! It prints the response body and uses curl's exit statuses: 7 if the connection fails, and 22 for an HTTP error.

use std::io::Write;
use std::process::ExitCode;

use breaker_tests::harness::HttpClient;

fn main() -> ExitCode {
    let url = std::env::args().nth(1).expect("usage: fetch URL");
    match HttpClient::tcp(&url).get("").try_send() {
        Err(_) => ExitCode::from(7),
        Ok(response) if response.status >= 400 => ExitCode::from(22),
        Ok(response) => {
            std::io::stdout().write_all(response.body.as_bytes()).expect("standard output is open");
            ExitCode::SUCCESS
        }
    }
}
