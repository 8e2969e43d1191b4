//! Features in combination. Every pair of them is in some row of the table.
//!
//! A row runs its callers against a service that hangs, and then against one that is forced open. Caps must hold, every
//! call must end, nothing may leak, and a connected client must obey `force-open`.

use breaker_tests::harness::{Agent, policy};

use super::application::{Application, Language, NO_TRIPS, rejection};
use super::workload::{LONG_WAIT_MS, Progress, until_idle};
use Feature::{Cancel, Cap, Close, Endpoint, Nested, Restart, Retries, Wait, Workers};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Feature {
    /// An outer guard encloses the calls.
    Nested,
    /// The innermost guard has a deeper name.
    Endpoint,
    Wait,
    Retries,
    /// `max_concurrent`.
    Cap,
    Workers,
    Restart,
    Close,
    Cancel,
}

macro_rules! table {
    ($($languages:tt { $($row:ident: $features:expr,)* })*) => {
        const ROWS: &[&[Feature]] = &[$($(&$features,)*)*];
        $($(table!(@row $row, $features, $languages);)*)*
    };
    (@row $row:ident, $features:expr, [$($test:ident: $language:ident),*]) => {
        mod $row {
            use super::*;
            $(
                #[test]
                fn $test() {
                    run(Language::$language, &$features);
                }
            )*
        }
    };
}

// Most rows have a third feature, because a wait or a leak shows only under a limit.
table! {
    [rust: Rust, python: Python, java: Java, node: Node, go: Go] {
        nested_wait_cap: [Nested, Wait, Cap],
        nested_wait_workers: [Nested, Wait, Workers],
        nested_retries_cap: [Nested, Retries, Cap],
        nested_cap_restart: [Nested, Cap, Restart],
        nested_cap_cancel: [Nested, Cap, Cancel],
        nested_endpoint_workers_cancel: [Nested, Endpoint, Workers, Cancel],
        nested_endpoint_wait_cap_restart: [Nested, Endpoint, Wait, Cap, Restart],
        wait_retries_cap: [Wait, Retries, Cap],
        wait_retries_restart: [Wait, Retries, Restart],
        wait_cap_cancel: [Wait, Cap, Cancel],
        wait_workers_restart_cancel: [Wait, Workers, Restart, Cancel],
        retries_workers_cancel: [Retries, Workers, Cancel],
        cap_workers_restart: [Cap, Workers, Restart],
        all_but_close: [Nested, Endpoint, Wait, Retries, Cap, Workers, Restart, Cancel],
    }
    // A Rust client has no `close`: it lives as long as its calls.
    [python: Python, java: Java, node: Node, go: Go] {
        nested_endpoint_cap_close: [Nested, Endpoint, Cap, Close],
        wait_retries_close: [Wait, Retries, Close],
        wait_cap_restart_close: [Wait, Cap, Restart, Close],
        wait_workers_close_cancel: [Wait, Workers, Close, Cancel],
    }
}

#[test]
fn the_table_has_every_pair() {
    let features = [Nested, Endpoint, Wait, Retries, Cap, Workers, Restart, Close, Cancel];
    for first in features {
        for second in features {
            assert!(ROWS.iter().any(|row| row.contains(&first) && row.contains(&second)), "{first:?} and {second:?}");
        }
    }
}

/// Also the size of the pool, because more calls than workers would be a fan-out.
const CALLERS: usize = 8;
const SHARE_OF_WORKERS: usize = 6;
const MAX_CONCURRENT: usize = 3;

struct Trial<'t> {
    features: &'t [Feature],
    agent: Agent,
    application: Application,
}

fn run(language: Language, features: &[Feature]) {
    let mut trial = Trial::start(language, features);
    trial.hang();
    if trial.has(Close) {
        trial = Trial::start(language, features);
    }
    trial.force_open();
    if !trial.has(Close) {
        trial.check_room();
    }
    trial.application.finish();
}

impl<'t> Trial<'t> {
    fn start(language: Language, features: &'t [Feature]) -> Self {
        let cap = if features.contains(&Cap) { MAX_CONCURRENT.to_string() } else { "off".to_owned() };
        let workers = if features.contains(&Workers) { CALLERS.to_string() } else { String::new() };
        let agent = Agent::alone(&policy(&format!("{NO_TRIPS}, max_concurrent: {cap}")));
        let mut application = Application::with_workers(language, &agent.socket(), &workers);
        application.learn_limits(if features.contains(&Endpoint) { &["pay", "pay/a"] } else { &["pay"] });
        Self { features, agent, application }
    }

    fn hang(&mut self) {
        self.start_callers();
        self.application.until("a call to be sent", |now| now.held > 0);
        self.settle(self.limit());
        if self.has(Restart) {
            self.restart("closed");
        }
        self.close_and_cancel();
        self.application.ask("proceed");
        self.check_ending(&[]);
    }

    fn force_open(&mut self) {
        self.agent.ctl(&["force-open", "pay"]).well();
        self.application.until_state("pay", "forced_open");
        self.start_callers();
        let mut before = self.settle(0);
        assert_eq!(before.results.len(), if self.has(Wait) { 0 } else { CALLERS }, "{before:?}");
        if self.has(Restart) {
            // Waiting calls may leave while there is no agent.
            before = self.restart("forced_open");
            rejection(&self.application.call("pay", "ok"));
        }
        self.close_and_cancel();
        self.application.ask("proceed");
        self.application.until("the held calls to end", |now| now.held == 0);
        let after = self.application.until_settled(&self.agent, CALLERS);
        assert_eq!(after.sent, before.sent, "calls were sent despite force-open: {after:?}");
        self.agent.ctl(&["force-close", "pay"]).well();
        self.check_ending(&["operator", "before_restart"]);
    }

    fn start_callers(&mut self) {
        let wait_ms = if self.has(Wait) { LONG_WAIT_MS } else { 0 };
        let name = if self.has(Endpoint) { "pay/a" } else { "pay" };
        // The reserve does not limit a further inner call of the same name, which must not be rejected.
        let may_repeat = !self.has(Workers) || self.has(Endpoint);
        let steps = [
            self.has(Nested).then(|| format!("guard:pay:{wait_ms}")),
            (self.has(Nested) && !self.has(Retries) && may_repeat).then(|| "repeat:fail".to_owned()),
            self.has(Retries).then(|| format!("retry:{name}:{wait_ms}")),
            Some(format!("guard:{name}:{wait_ms}")),
        ];
        let steps = steps.into_iter().flatten().collect::<Vec<_>>().join(" ");
        let kind = if self.has(Cancel) { "cancellable" } else { "plain" };
        self.application.ask(&format!("work {CALLERS} {kind} {steps}"));
    }

    #[track_caller]
    fn settle(&mut self, limit: usize) -> Progress {
        let progress = self.application.until_settled(&self.agent, CALLERS);
        assert!(progress.peak <= limit, "over the limit of {limit}: {progress:?}");
        progress
    }

    fn restart(&mut self, state: &str) -> Progress {
        self.agent.kill();
        self.application.until_state("pay", "unknown");
        if self.has(Wait) {
            // Without a limit, the agent returns while the queue is draining.
            let calls = if self.limit() < CALLERS { self.room() } else { 1 };
            self.application.until("calls without an agent", |now| now.held >= calls);
        }
        let progress = self.application.progress();
        assert!(progress.peak <= self.limit(), "over the limit without an agent: {progress:?}");
        self.agent.start_again();
        self.application.until_state("pay", state);
        self.application.flush();
        self.settle(self.final_limit())
    }

    fn close_and_cancel(&mut self) {
        if self.has(Close) {
            self.application.ask("close-client");
            let progress = self.application.until("the waits to end", |now| now.held + now.results.len() == CALLERS);
            assert!(progress.peak <= self.final_limit(), "closing sent calls: {progress:?}");
        }
        if self.has(Cancel) {
            self.application.ask("cancel");
            self.application.until_ended(CALLERS);
        }
    }

    /// Checks how the calls have ended, and that the agent counts none of them. `codes` are further expected rejections.
    fn check_ending(&mut self, codes: &[&str]) {
        let progress = self.application.until_ended(CALLERS);
        // The reserve applies only while calls are slow.
        assert!(!self.has(Cap) || progress.peak <= self.final_limit(), "over max_concurrent: {progress:?}");
        assert!(progress.results.iter().all(|result| self.allows(result, codes)), "unexpected result: {progress:?}");
        until_idle(&self.agent);
    }

    /// Checks that no slot or worker has leaked, in the agent or in the process's own counts.
    fn check_room(&mut self) {
        let room = self.room();
        self.application.until_room_for(room);
        self.agent.kill();
        self.application.until_state("pay", "unknown");
        self.application.until_room_for(room);
    }

    fn allows(&self, result: &str, codes: &[&str]) -> bool {
        match result {
            "ok" => !self.has(Cancel),
            "cancelled" => self.has(Cancel),
            // A cancellation, the budget or the service's state may forbid a retry.
            "failed" => self.has(Retries) && (self.has(Cancel) || !self.has(Wait)),
            _ if self.has(Wait) && !self.has(Close) => false,
            "max_concurrent" => self.has(Cap),
            "pool_full" => self.has(Workers),
            "waiting_turn" => self.has(Wait),
            // The agent limits a hang that lasts for seconds.
            "calls_overdue" => true,
            "unconfirmed" => self.has(Restart) || self.has(Close),
            code => codes.contains(&code),
        }
    }

    fn limit(&self) -> usize {
        match (self.has(Cap), self.has(Workers)) {
            (true, _) => MAX_CONCURRENT,
            (false, true) => SHARE_OF_WORKERS,
            (false, false) => CALLERS,
        }
    }

    /// The calls that must be allowed at once. A name leaves the last worker of the share to another name.
    fn room(&self) -> usize {
        self.limit() - usize::from(self.has(Workers) && self.has(Endpoint) && !self.has(Cap))
    }

    /// After a reconnect, the agent does not count earlier calls against `max_concurrent`.
    fn final_limit(&self) -> usize {
        if self.has(Cap) && self.has(Restart) { 2 * MAX_CONCURRENT } else { self.limit() }
    }

    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}
