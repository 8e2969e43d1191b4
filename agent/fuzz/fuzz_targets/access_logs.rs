//! The files that `breakerd advise` and `breakerd replay` read: access logs, recorded calls and traces.

#![no_main]

use std::sync::LazyLock;

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Access, AccessFormat, AccessReader};
use breaker_agent::replay::{Calls, Lines, Replay, warned};

static CONFIG: LazyLock<Config> = LazyLock::new(Config::default);

fn trace(input: &[u8]) {
    let mut replay = Replay::new(&CONFIG, &ServiceName::parse("payments").unwrap(), 1).unwrap();
    let mut lines = Lines::new(input);
    while let Ok(Some(line)) = lines.next_line() {
        // A valid line may ask for ten million calls, which would look like a hang.
        let is_long =
            line.contains("repeat") && line.as_bytes().windows(4).any(|run| run.iter().all(u8::is_ascii_digit));
        if is_long || replay.line(line.trim()).is_err() {
            return;
        }
    }
}

/// The first line is the value of `--log-format`, and the rest is the log.
fn with_format(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let Some((format, log)) = text.split_once('\n') else { return };
    let Ok(format) = AccessFormat::parse(format) else { return };
    let mut reader = AccessReader::new(&format);
    if let Ok(access) = reader.read("log", log.as_bytes()).and_then(|()| reader.finish()) {
        drop(access.summary.to_string());
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    match input {
        [b'a', log @ ..] => match Access::read(log) {
            Ok(access) => access.services.iter().for_each(|service| _ = service.span()),
            Err(error) => drop(error.to_string()),
        },
        [b'c', calls @ ..] => match Calls::read(calls) {
            Ok(calls) => warned(&calls).take(100).for_each(drop),
            Err(error) => drop(error.to_string()),
        },
        [b'f', format_and_log @ ..] => with_format(format_and_log),
        [b't', lines @ ..] => trace(lines),
        _ => {}
    }
});
