//! The agent's own problems. Each appears in the status and the metrics while it lasts, and in the log when it begins.
//!
//! Each part of the agent replaces its own list. A notice that comes and goes is logged at most once in ten minutes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_client::wire::Reason;

use crate::core::time::MonoTime;

/// The current notices, shared between the parts that raise them and those that display them.
#[derive(Debug, Default)]
pub struct Notices(Mutex<NoticeLog>);

/// The part of the agent that raises a notice. Notices are listed in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Storage,
    Configuration,
    Policies,
    Fallbacks,
    Claims,
    RateLimits,
    Limits,
    Gossip,
    Members,
    OldPeers,
    Fleet,
    Overrides,
    HealthChecks,
}

#[derive(Debug, Default)]
struct NoticeLog {
    current: BTreeMap<Source, Vec<Reason>>,
    /// When each code was last logged.
    logged: BTreeMap<String, MonoTime>,
    is_silent: bool,
}

impl Notices {
    /// Notices that are not logged, because their reader raises its own.
    pub fn silent() -> Self {
        Self(Mutex::new(NoticeLog { is_silent: true, ..NoticeLog::default() }))
    }

    /// Returns the current notices.
    pub fn list(&self) -> Vec<Reason> {
        self.lock().current.values().flatten().cloned().collect()
    }

    /// Replaces the notices of one source, and logs the new ones.
    pub fn update(&self, source: Source, notices: Vec<Reason>, now: MonoTime) {
        let NoticeLog { current, logged, is_silent } = &mut *self.lock();
        let previous = current.entry(source).or_default();
        for notice in &notices {
            let is_new = previous.iter().all(|before| before.code != notice.code);
            if is_new && !*is_silent && logged.get(&notice.code).is_none_or(|at| now.since(*at) >= LOG_INTERVAL) {
                tracing::warn!(code = notice.code, "{}", notice.text);
                logged.insert(notice.code.clone(), now);
            }
        }
        *previous = notices;
    }

    fn lock(&self) -> MutexGuard<'_, NoticeLog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Builds a notice. The code is for programs; the text names the cause and the remedy.
pub fn notice(code: &str, text: String) -> Reason {
    Reason { code: code.to_owned(), text }
}

/// The shortest time between log lines for one code.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_that_comes_and_goes_is_logged_once_in_ten_minutes() {
        let notices = Notices::default();
        let problem = || vec![notice("keys_differ", "so".to_owned())];
        let logged = |notices: &Notices| notices.lock().logged["keys_differ"];
        for second in 0..LOG_INTERVAL.as_secs() {
            let now = MonoTime::from_millis(second * 1_000);
            notices.update(Source::Gossip, if second % 2 == 0 { problem() } else { Vec::new() }, now);
            assert_eq!((logged(&notices), notices.list().len()), (MonoTime::START, usize::from(second % 2 == 0)));
        }
        let later = MonoTime::START + LOG_INTERVAL;
        notices.update(Source::Gossip, problem(), later);
        assert_eq!(logged(&notices), later);
    }

    #[test]
    fn a_source_replaces_only_its_own_notices() {
        let notices = Notices::default();
        notices.update(Source::Gossip, vec![notice("peers_missing", String::new())], MonoTime::START);
        notices.update(Source::Storage, vec![notice("state_unsaved", String::new())], MonoTime::START);
        notices.update(Source::Gossip, Vec::new(), MonoTime::START);
        assert_eq!(notices.list(), [notice("state_unsaved", String::new())]);
    }
}
