//! Repeats a test with one rule switched off, to show that the rule is needed.

use std::cell::Cell;

use breaker_core::switches::RuleSwitches;

thread_local! {
    static SWITCHED_OFF: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Requires a test of this module to fail without a rule. `--nocapture` shows the damage.
#[macro_export]
macro_rules! needs_rule {
    ($rule:ident, $(#[$attribute:meta])* $test:ident) => {
        mod $rule {
            #[test]
            $(#[$attribute])*
            fn is_needed() {
                $crate::support::mutants::assert_fails_without(stringify!($rule), super::$test);
            }
        }
    };
}

pub(crate) fn assert_fails_without(rule: &'static str, test: fn()) {
    assert!(RuleSwitches::NAMES.contains(&rule), "{rule} is not a rule");
    SWITCHED_OFF.set(Some(rule));
    let result = std::panic::catch_unwind(test);
    SWITCHED_OFF.set(None);
    assert!(result.is_err(), "the test passes without {rule}");
}

pub(super) fn mutate(switches: &mut RuleSwitches) {
    if let Some(is_on) = SWITCHED_OFF.get().and_then(|rule| switches.named(rule)) {
        *is_on = false;
    }
}
