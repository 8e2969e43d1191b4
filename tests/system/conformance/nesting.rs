//! Guards inside guards, and errors inside errors.

use breaker_client::State;
use breaker_tests::harness::wait_for;

use super::application::{Language, rejection, start};

pub(crate) fn nested_guards_count_once(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: off, failure_criteria: {error_rate: off}");
    let shapes = [("S,S", "S"), ("S,S,S", "S"), ("S,S/a", "S/a"), ("S/a,S", "S/a"), ("S,other,S/a", "S/a")];
    for (shape, (names, deepest)) in shapes.into_iter().enumerate() {
        for (action, expected) in [("ok", (5, 0)), ("fail", (5, 5)), ("spoil", (5, 5))] {
            let service = format!("{action}{shape}");
            application.ask(&format!("call {} {action} 5", names.replace('S', &service)));
            for name in [&service, &deepest.replace('S', &service)] {
                assert_eq!(application.counted(&agent, name), expected, "{name} of {names}, {action}");
            }
        }
    }
    application.ask("call pay,pay twice 5");
    assert_eq!(application.counted(&agent, "pay"), (10, 0));
}

pub(crate) fn nested_guards_share_a_slot(language: Language) {
    let (agent, mut application) = start(language, "max_concurrent: 1");
    for names in ["pay,pay", "pay,pay/a", "pay/a,pay"] {
        for action in ["ok", "ok", "twice"] {
            assert_eq!(application.call(names, action), "ok", "{names}, {action}");
        }
    }
    assert_eq!(application.status(&agent, "pay").in_flight, 0);
}

pub(crate) fn nested_guards_share_a_probe(language: Language) {
    let (agent, mut application) = start(language, "recovery_timeout: 500ms");
    for (service, names) in [("pay", "pay,pay"), ("cart", "cart,cart/a"), ("mail", "mail/a,mail")] {
        application.trip(&agent, service);
        wait_for(names, || {
            application.ask(&format!("call {names} twice 5"));
            (agent.service(service).state == State::Closed).then_some(())
        });
    }
}

pub(crate) fn wrapped_errors_keep_their_meaning(language: Language) {
    let (agent, mut application) = start(language, "");
    assert_eq!(application.call("cart,search", "timeout"), "failed");
    assert_eq!(application.status(&agent, "cart").window.timeouts, 1);

    agent.ctl(&["force-open", "pay"]).well();
    rejection(&application.ask("call shop,pay ok 20"));
    assert_eq!(application.counted(&agent, "shop"), (0, 0));
}

pub(crate) fn a_trip_does_not_interrupt_a_transaction_but_ends_a_failing_loop(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: 3");
    assert_eq!(application.ask("transaction orders 5"), "ok");
    assert_eq!(application.status(&agent, "orders").state, State::Open);
    rejection(&application.call("orders", "ok"));
    assert_ne!(application.ask("transaction batch 50"), "ok");
}
