//! A program tells the agent which services it handles.

use breaker_client::{CallReport, Connector, Options, blocking};
use breaker_tests::harness::{Agent, PATIENCE, policy, wait_for};

#[test]
fn a_served_service_has_its_root_cause_also_after_a_restart() {
    let mut agent = Agent::alone(&policy(""));
    let connector = Connector::path(&agent.socket()).as_service("orders");
    let client = blocking::Client::connect_with(connector, &Options::with_deadline(PATIENCE)).unwrap();
    for _ in 0..100 {
        client.serves("shop.Admin");
    }
    client.serves(&"x".repeat(100_000));
    client.serves("shop.Orders");
    let until_named = |agent: &Agent| {
        agent.report(&["shop.Orders"], &CallReport::failure("grpc_14"), 10);
        wait_for("the root cause", || {
            client.client().report_unasked("shop.Stock", CallReport::failure("connect"));
            let metrics = agent.http_socket().get("/metrics").send().body;
            metrics.contains(r#"breakerd_caused_by{service="shop.Orders",first_cause="shop.Stock"}"#).then_some(())
        });
    };
    until_named(&agent);
    agent.kill();
    agent.start_again();
    until_named(&agent);
}
