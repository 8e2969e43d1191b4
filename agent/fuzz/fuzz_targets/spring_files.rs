//! The files that `breakerd config import` reads.

#![no_main]

use breaker_agent::config::import::import;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Err(errors) = import(&[("application".to_owned(), input.to_vec())], &[]) {
        assert!(["", "application"].contains(&errors.file()), "the result is invalid: {errors}");
    }
});
