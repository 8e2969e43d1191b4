//! How many outcomes an agent can record while it shares its core only with the reporting clients.

use std::path::Path;
use std::time::Duration;

use breaker_agent::config::Config;

use crate::caller::{Exchanges, Shape};
use crate::servers;
use crate::summary::{Aim, Row};
use crate::turns::{Measure, median, take};

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let socket = socket.with_extension("outcomes");
    // Threads inherit the CPU affinity of their parent.
    let measured = std::thread::spawn(move || {
        servers::stay_on(servers::cores()[0]);
        servers::agent(socket.clone(), Config::default());
        let mut teller = Exchanges::with_agent(&socket, Shape::BATCH);
        let batches: Measure = Box::new(move |times| teller.measure(times));
        let batch = median(take(&mut [("batches", batches)]).remove(0));
        1_024.0 / Duration::from_nanos(batch as u64).as_secs_f64() / 1e6
    });
    let rate = measured.join().expect("nothing here dies");
    vec![Row::new("outcomes in batches, on one core", rate, "M/s").aim(Aim::AtLeast(2.0))]
}
