//! Several hosts, each with an address and an agent of its own, a real service between them, and a network that breaks.
//!
//! When some hosts detect an outage, all reject calls. This is tested as users run it, with real processes on real
//! addresses, and again on loopback. Figures and odd cases belong to the simulator.

/// Runs each of these functions as two tests: on loopback, and in network namespaces.
macro_rules! on_each_ground {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            use breaker_tests::harness::Ground;

            #[test]
            fn on_loopback() {
                super::$test(Ground::Loopback);
            }

            #[test]
            #[ignore = "needs root and iproute2"]
            fn in_namespaces() {
                super::$test(Ground::Namespaces);
            }
        }
    )+};
}

mod fleet;
mod ground;
mod outage;
mod restart;
mod scenarios;
