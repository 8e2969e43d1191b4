//! The configurations on the proxies' pages, and changes to them.

use std::net::SocketAddr;

use crate::tidy::root;

/// Replaces text that must occur.
pub fn changed(config: &str, old: &str, new: &str) -> String {
    assert!(config.contains(old), "the configuration has no {old:?}");
    config.replace(old, new)
}

/// Returns the text from the start of `from` up to the next `to`.
pub fn between<'a>(text: &'a str, from: &str, to: &str) -> &'a str {
    let rest = &text[text.find(from).expect(from)..];
    &rest[..rest.find(to).expect(to)]
}

/// A page's whole configuration, which is its longest block of code.
pub fn printed(page: &str) -> String {
    let text = std::fs::read_to_string(root().join("agent/docs").join(page)).expect("there is such a page");
    let block = text.split("```").skip(1).step_by(2).max_by_key(|block| block.len()).expect("it has a configuration");
    block.split_once('\n').expect("a block has lines").1.to_owned()
}

/// HAProxy with a third instance, and this `balance` algorithm.
pub fn haproxy_of_three(third: SocketAddr, algorithm: &str) -> String {
    let page = printed("haproxy.md");
    let server = between(&page, "    server 10.0.0.5", "    server 10.0.0.6");
    let third = server.replace("10.0.0.5:8080", &third.to_string());
    changed(&page, server, &format!("    balance {algorithm}\n{third}{server}"))
}

/// Envoy with a third instance.
pub fn envoy_of_three(third: SocketAddr) -> String {
    let address = format!("{{socket_address: {{address: {}, port_value: {}}}}}", third.ip(), third.port());
    let endpoint = format!("        - endpoint: {{health_check_config: *agent, address: {address}}}\n");
    changed(&printed("envoy.md"), "    health_checks:", &(endpoint + "    health_checks:"))
}

/// A page's configuration, changed to pass WebSockets.
pub fn with_websockets(page: &str) -> String {
    let (config, pass, prefix) = (printed(page), "proxy_pass http://payments", "stat_prefix: guarded");
    let upgrade =
        "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;";
    match page {
        "nginx.md" => changed(&config, pass, &format!("{upgrade} {pass}")),
        "envoy.md" => {
            changed(&config, prefix, &format!("{prefix}\n          upgrade_configs: [{{upgrade_type: websocket}}]"))
        }
        _ => config,
    }
}
