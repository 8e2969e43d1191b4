//! Policies, sharing and health checks of services in namespaces.

use crate::config::{Config, Naming};
use crate::core::name::{Namespace, ServiceName};

fn file(top: &str, services: &[(impl AsRef<str>, &str)]) -> String {
    let entries = services.iter().map(|(key, policy)| format!("'{}': {{circuit_breaker: {{{policy}}}}}", key.as_ref()));
    format!("{top}\nservices: {{{}}}", entries.collect::<Vec<_>>().join(", "))
}

fn load(top: &str, services: &[(&str, &str)]) -> Config {
    Config::load(&file(top, services), "breakerd.yaml").unwrap()
}

fn naming(config: &Config, namespace: &str) -> Naming {
    config.naming(Namespace::parse(namespace).ok().as_ref())
}

#[test]
fn a_key_with_the_namespace_comes_just_before_the_same_key_without() {
    let keys = ["test*api/a", "api/a", "test*api/*", "api/*", "test**", "*", "test*api", "api"];
    let policies: Vec<String> = (1..=keys.len()).map(|rank| format!("max_concurrent: {rank}")).collect();
    for first in 0..keys.len() {
        let listed: Vec<_> = keys.into_iter().zip(policies.iter().map(String::as_str)).skip(first).collect();
        let config = load("", &listed);
        let rank = |name| config.policy_of(&ServiceName::parse(name).unwrap()).max_concurrent.unwrap() as usize - 1;
        assert_eq!(["test*api/a", "live*api/a", "api/a"].map(rank), [first, first | 1, first | 1]);
    }
}

#[test]
fn a_key_admits_only_the_namespaces_that_it_covers() {
    let config = load("unknown_services: refuse", &[("api", ""), ("test*db", ""), ("dev**", "")]);
    let admits = |name| config.admits(&ServiceName::parse(name).unwrap());
    assert_eq!(["live*api", "test*api/a", "test*db", "dev*mail"].map(admits), [true; 4]);
    assert_eq!(["live*db", "db", "test*mail", "mail"].map(admits), [false; 4]);
}

#[test]
fn a_shared_service_and_its_instances_have_no_namespace() {
    let config = load("", &[("db", "shared: true"), ("test*db", "shared: false")]);
    for (namespace, name, full) in [
        ("live", "db/a", "db/a"),
        ("test", "db/a", "test*db/a"),
        ("live", "api", "live*api"),
        ("live", "test*api", "test*api"),
        ("", "api", "api"),
    ] {
        assert_eq!(naming(&config, namespace).service(ServiceName::parse(name).unwrap()).unwrap().as_str(), full);
    }
    let local = |namespace| ["db", "api", "live*api", "test*api"].map(|full| naming(&config, namespace).local(full));
    assert_eq!(local("live"), [Some("db"), None, Some("api"), None]);
    assert_eq!(local(""), [Some("db"), Some("api"), None, None]);
}

#[test]
fn a_reload_renames_only_the_namespaces_whose_sharing_changes() {
    let (before, after) = (load("", &[]), load("", &[("test*db", "shared: true"), ("api", "timeout: 1s")]));
    let agrees = |namespace| naming(&before, namespace).agrees_with(&naming(&after, namespace));
    assert_eq!(["", "live", "test"].map(agrees), [true, true, false]);
}

#[test]
fn the_check_of_a_plain_name_applies_only_in_the_namespace_of_the_agent() {
    let check = "health_check: {tcp: '127.0.0.1:1'}";
    let services = [("api", check), ("db", check), ("test*db", "health_check: off"), ("live*mail", check)];
    let checked = |top| load(top, &services).health_checks().keys().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(checked(""), ["api", "db", "live*mail"]);
    assert_eq!(checked("node: {namespace: test}"), ["live*mail", "test*api"]);
}

#[test]
fn too_many_combinations_are_rejected() {
    let keys = (0..250).map(|n| format!("n{n}**")).chain((0..201).map(|n| format!("s{n}")));
    let errors = Config::load(&file("", &keys.map(|key| (key, "")).collect::<Vec<_>>()), "breakerd.yaml").unwrap_err();
    assert!(errors.to_string().contains("250 namespaces and 201 keys"), "{errors}");
}
