//! The memory of a service stops growing. The benchmark of the same name measures the plateau with denser traffic.

#[path = "../benches/plateau/allocator.rs"]
mod allocator;
#[path = "../benches/plateau/host.rs"]
mod host;

use host::{DAY, HOUR, Host, MINUTE, Workload};

#[test]
fn memory_per_service_is_bounded_and_stops_growing() {
    let mut host = Host::new(Workload { services: 4, callers: 1, peers: 2, outages: (4, DAY * 6) });
    let [full, later] = [DAY * 56, DAY * 112].map(|age| {
        host.run_until(age - DAY * 2, HOUR * 12, 1);
        host.run_until(age - HOUR * 2, HOUR, 8);
        host.run_until(age - MINUTE * 5, MINUTE * 5, 4);
        host.run_until(age, MINUTE / 12, 2);
        host.bytes_per_service()
    });
    assert!(full < 34_000 && later < full + full / 50, "{full} bytes after 8 weeks, and {later} after 16");
}
