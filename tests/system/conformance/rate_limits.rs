//! The policy key `rate_limit`.

use std::time::{Duration, Instant};

use breaker_client::State;

use super::application::{Language, rejection, start};
use super::waiting::results;

/// A burst of five, and then one call in 72 s.
const HOURLY: &str = "rate_limit: {calls: 50, per: 1h}";

pub(crate) fn calls_beyond_the_rate_limit_are_rejected_with_a_hint(language: Language) {
    let (agent, mut application) = start(language, HOURLY);
    application.flush();
    for name in ["pay", "pay/a", "pay/b", "pay", "pay"] {
        assert_eq!(application.call(name, "ok"), "ok");
    }
    let answer = application.call("pay/a", "ok");
    let (retry_ms, message) = rejection(&answer);
    assert!((1_000..=72_000).contains(&retry_ms) && message.contains("50 calls per 1h"), "{answer}");
    application.ask("queue pay 1 50");
    application.ask("queue pay 1 50");
    assert!(results(&mut application, 2).contains("rate_limited"));
    assert_eq!(application.status(&agent, "pay").state, State::Closed);
}

pub(crate) fn parallel_first_calls_keep_to_the_rate_limit(language: Language) {
    let (_agent, mut application) = start(language, HOURLY);
    assert_eq!(application.ask("burst pay 200"), "5");
}

pub(crate) fn waiting_calls_keep_to_the_rate_limit(language: Language) {
    let (agent, mut application) = start(language, "rate_limit: {calls: 20, per: 1s}");
    application.flush();
    let began = Instant::now();
    application.ask("queue pay 30 600000");
    assert_eq!(results(&mut application, 30), ["600000"; 30].join(" "));
    assert!(began.elapsed() >= Duration::from_millis(1_400), "{:?}", began.elapsed());
    assert_eq!(application.status(&agent, "pay").rejected, 0);
}

pub(crate) fn nested_guards_are_charged_once_for_each_call(language: Language) {
    for (steps, calls) in
        [("guard:pay:0 guard:pay:0", 1), ("guard:pay:0 guard:pay/a:0", 1), ("guard:pay:0 repeat:ok guard:pay:0", 2)]
    {
        let (agent, mut application) = start(language, HOURLY);
        application.flush();
        // The guards begin with room for one call.
        for _ in 0..4 {
            assert_eq!(application.call("pay", "ok"), "ok");
        }
        application.work(1, steps);
        application.until(steps, |now| now.held + now.results.len() == 1);
        application.ask("proceed");
        let progress = application.until_ended(1);
        assert_eq!((progress.sent, progress.count("ok")), (calls, 1), "{steps}: {progress:?}");
        application.flush();
        assert_eq!(application.status(&agent, "pay").rejected, 0, "{steps}");
        let (retry_ms, _) = rejection(&application.call("pay", "ok"));
        assert_eq!(retry_ms.div_ceil(72_000), calls as u64, "{steps}");
    }
}
