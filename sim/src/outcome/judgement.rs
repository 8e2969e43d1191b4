//! Turns the comparisons with a twin into the outcome of a check.

use super::InvariantOutcome;

/// The result for one group of calls or requests. The error describes a violation.
pub(super) type Judgement = Result<(), String>;

pub(super) fn check(name: &str, says: &str, judgements: impl IntoIterator<Item = Judgement>) -> InvariantOutcome {
    let mut judgements = judgements.into_iter().peekable();
    InvariantOutcome::new(name, says, judgements.peek().is_some(), judgements.find_map(Result::err))
}
