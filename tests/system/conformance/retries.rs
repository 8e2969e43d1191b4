//! Retries of HTTP requests.

use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, policy, wait_for};

use super::application::{Application, Language, rejection};
use super::service::Service;

/// Returns the answer to a request with retries, and the number of attempts that arrived.
pub(crate) fn retry(application: &mut Application, service: &Service, path: &str, attempts: u32) -> (String, usize) {
    let before = service.requests();
    let answer = application.ask(&format!("retry http://{}/{path} {attempts}", service.address));
    (answer, service.requests() - before)
}

pub(crate) fn retries_obey_the_outcome_the_wait_and_the_budget(language: Language) {
    let agent = Agent::alone(&policy("failure_threshold: off, failure_criteria: {error_rate: off}"));
    let application = &mut Application::connected(language, &agent);
    for (path, status, attempts) in [
        ("ok", "200", 1),
        ("status/404", "404", 1),
        ("status/503", "503", 3),
        ("status/429", "429", 3),
        ("status/503/7", "503", 1),
    ] {
        assert_eq!(retry(application, &Service::start(), path, 3), (status.to_owned(), attempts), "{path}");
    }
    let began = Instant::now();
    assert_eq!(retry(application, &Service::start(), "status/429/1", 2).1, 2);
    assert!(began.elapsed() >= Duration::from_millis(990), "{:?}", began.elapsed());

    // A warning of the agent would forbid retries too.
    drop(agent);
    let service = Service::start();
    let retries: usize = (0..30).map(|_| retry(application, &service, "status/503", 3).1 - 1).sum();
    assert!((11..=14).contains(&retries), "{retries} retries for 30 calls");
}

pub(crate) fn neither_a_probe_nor_a_rejection_is_retried(language: Language) {
    let agent = Agent::alone(&policy("recovery_timeout: 300ms"));
    let (application, service) = (&mut Application::connected(language, &agent), Service::start());
    let name = service.address.to_string();
    application.trip(&agent, &name);
    let probe = wait_for("a probe", || Some(retry(application, &service, "status/503", 3)).filter(|of| of.1 > 0));
    assert_eq!(probe, ("503".to_owned(), 1));

    agent.ctl(&["force-open", &name]).well();
    application.until_state(&name, "forced_open");
    let rejected = application.status(&agent, &name).rejected;
    rejection(&retry(application, &service, "ok", 3).0);
    assert_eq!(application.status(&agent, &name).rejected, rejected + 1);
}
