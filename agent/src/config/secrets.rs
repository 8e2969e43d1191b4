//! Which settings can hold secrets, and how they appear in the log and to readers who are not operators.
//!
//! These are a health check's command, the path and query of its URL, the values of its headers, and a fallback's
//! default value.

use serde_json::{Value, json};

/// Returns the replacement for the value at `path`, if it can hold a secret.
pub(super) fn redacted(path: &[String], value: &Value) -> Option<Value> {
    let [.., section, key] = path else { return None };
    match (section.as_str(), key.as_str()) {
        // Even the first word may be a whole command line, written as one string by mistake.
        ("health_check", "command") => Some(json!([REDACTED])),
        ("health_check", "http") => {
            let (scheme, rest) = value.as_str()?.split_once("://")?;
            let (address, path) = rest.split_once('/')?;
            (!path.is_empty()).then(|| json!(format!("{scheme}://{address}/{REDACTED}")))
        }
        ("health_check", "headers") => Some(value.as_object()?.keys().map(|name| (name.as_str(), REDACTED)).collect()),
        ("fallback", "value") => Some(json!(REDACTED)),
        _ => None,
    }
}

/// Prepares configuration errors for the log. An error quotes the invalid value, so for a setting that can hold a secret
/// only its position and key remain.
pub fn redact_errors(errors: &str) -> String {
    let redact = |line: &str| {
        let mut parts = line.splitn(3, ": ");
        match (parts.next(), parts.next()) {
            (Some(position), Some(key)) if key.contains("health_check") || key.contains("fallback") => {
                format!("{position}: {key}: invalid; `breakerd config check` shows why")
            }
            _ => line.to_owned(),
        }
    };
    errors.lines().map(redact).collect::<Vec<_>>().join("\n")
}

const REDACTED: &str = "<redacted>";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::core::name::ServiceName;

    fn load(secret: &str) -> Config {
        let yaml = "
circuit_breaker: {fallback: {strategy: default_value, value: {key: SECRET}}}
services:
  db/*: {circuit_breaker: {health_check: {command: [ping-SECRET, '{instance}', --password, SECRET]}}}
  db/one: {}
  web: {circuit_breaker: {health_check: {http: 'http://web:8080/SECRET?key=SECRET', interval: 7s}}}
  tls: {circuit_breaker: {health_check: {http: 'https://web#SECRET', headers: {X-Key: SECRET}}}}
  health_check: {circuit_breaker: {health_check: {http: 'http://web?key=SECRET'}}}";
        Config::load(&yaml.replace("SECRET", secret), "test.yaml").unwrap()
    }

    #[test]
    fn a_redacted_listing_has_every_setting_and_no_secret() {
        let config = load("hunter2");
        let services =
            ["db/one", "web", "tls", "health_check", "unlisted"].map(|name| ServiceName::parse(name).unwrap());
        for listing in services.iter().map(|name| config.show_service(name)).chain([config.show()]) {
            assert!(listing.json().to_string().contains("hunter2"));
            assert!(!listing.redacted().json().to_string().contains("hunter2"));
        }
        let check = &config.show().redacted().json()["services"]["web"]["circuit_breaker"]["health_check"];
        assert_eq!(check["http"]["value"], "http://web:8080/<redacted>");
        assert_eq!(check["interval"]["value"], "7s");
    }

    #[test]
    fn a_changed_secret_is_listed_without_its_values() {
        let changes = load("hunter3").show().changes_since(&load("hunter2").show());
        assert_eq!(changes.len(), 6, "{changes:?}");
        assert_eq!(changes[0], "circuit_breaker.fallback.value: changed");
        let added = load("hunter2").show().changes_since(&Config::default().show());
        assert!(!changes.iter().chain(&added).any(|change| change.contains("hunter")), "{changes:?} {added:?}");
    }

    #[test]
    fn logged_errors_name_the_setting_but_not_its_secret() {
        for check in [
            "{http: 'ftp://web/?k=hunter2'}",
            "{http: 'http://me:hunter2@web/'}",
            "{command: 'a hunter2'}",
            "{http: 'http://web/', headers: {X-Key:hunter2}}",
            "{http: 'http://web/', headers: 'X-Key: hunter2'}",
        ] {
            let yaml = format!("drills: maybe\nservices: {{web: {{circuit_breaker: {{health_check: {check}}}}}}}");
            let errors = Config::load(&yaml, "test.yaml").unwrap_err().to_string();
            let logged = redact_errors(&errors);
            assert!(errors.contains("hunter2") && !logged.contains("hunter2"), "{logged}");
            assert!(
                logged.contains("maybe") && logged.contains("services.web.circuit_breaker.health_check"),
                "{logged}"
            );
        }
    }
}
