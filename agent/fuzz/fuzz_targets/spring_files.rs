//! The files that `breakerd config import` reads.

#![no_main]

use breaker_agent::config::import::{Selection, import};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let selection = Selection { profiles: Vec::new(), has_limits: true };
    if let Err(errors) = import(&[("application".to_owned(), input.to_vec())], &selection) {
        assert!(["", "application"].contains(&errors.file()), "the result is invalid: {errors}");
    }
});
