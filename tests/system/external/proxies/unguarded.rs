//! Removes from a proxy's configuration what its page adds.

use breaker_tests::proxies::{between, changed};

pub(crate) fn unguarded_nginx(config: &str) -> String {
    config.lines().filter(|line| !line.ends_with("#b")).flat_map(|line| [line, "\n"]).collect()
}

pub(crate) fn unguarded_haproxy(config: &str) -> String {
    let sections = config.split("\n\n").filter(|section| !section.starts_with("backend breakerd"));
    let lines = sections.flat_map(str::lines).filter(|line| !line.contains("txn."));
    lines.flat_map(|line| [line.split(" agent-").next().unwrap_or(line), "\n"]).collect()
}

pub(crate) fn unguarded_envoy(config: &str) -> String {
    let additions = [
        ("node:", "static_resources:"),
        ("          - name: breakerd  ", "          - name: envoy.filters.http.router"),
        ("              upstream_log_options:", "  clusters:"),
        ("    health_checks:", "  - name: breakerd\n    load_assignment"),
    ];

    additions.iter().fold(config.to_owned(), |plain, (from, to)| changed(&plain, between(&plain, from, to), ""))
}
