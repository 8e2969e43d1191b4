//! The configuration file, its error messages and its listing.

#![no_main]

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    match Config::load_bytes(input, "breakerd.yaml") {
        Err(errors) => assert!(!errors.to_string().is_empty()),
        Ok(config) => {
            let _ = (config.show().to_string(), config.show().json(), config.health_checks(), config.notes());
            for service in config.names().chain(["payments/1"]).filter_map(|name| ServiceName::parse(name).ok()) {
                let _ = (config.policy_of(&service), config.show_service(&service).to_string());
            }
        }
    }
});
