//! A site responds alike with and without breakerd.
//!
//! Each proxy gets one configuration with a login, uploads, a cache, an error page, an internal redirect, upstream TLS,
//! a standby instance and a route without an upstream. The same requests are sent with and without the lines that its
//! page adds, and the responses are compared.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};

use breaker_tests::harness::{Ended, Folder, free_address};
use breaker_tests::proxies::{
    Ground, ProxyAddresses, between, changed, end, envoy_with, exchange, haproxy_with, nginx_with, printed, wait_paced,
    wait_until_haproxy_obeys,
};

use super::nginx::{guarded, plain_site};
use super::unguarded::{unguarded_envoy, unguarded_haproxy};

#[test]
fn an_nginx_site_is_unchanged() {
    let (application, folder) = (Application::start(), Folder::new());
    let (login, root) = (application.login, folder.path().display());
    folder.write("users", "ann:{PLAIN}secret\n");
    folder.write("50x.html", "sorry");
    let proxy = "proxy_pass https://payments;";
    let site = format!(
        "set $tenant default;
        add_header X-Tenant $tenant always;
        error_page 502 503 /50x.html;
        proxy_intercept_errors on;
        auth_request /login;
        location = /login {{ internal; proxy_pass http://{login}; proxy_pass_request_body off;
            client_max_body_size 0; proxy_set_header Content-Length ''; }}
        location = /50x.html {{ auth_request off; root {root}; }}
        location = /healthz {{ return 200 ok; }}
        location /charge {{ auth_request off; proxy_pass http://{login}/open; }}
        location /files {{ internal; proxy_pass http://{login}/open; }}
        location /either {{ auth_request off; satisfy any; allow 192.0.2.1; deny all;
            auth_basic shop; auth_basic_user_file {root}/users; {proxy} }}
        location /fallback {{ error_page 502 503 = @standby; {proxy} }}
        location @standby {{ auth_request off; proxy_pass http://{login}; rewrite ^ /open break; }}
        location /denied {{ deny all; {proxy} }}
        location /cached {{ auth_request off;
            proxy_cache site; proxy_cache_key $uri; proxy_cache_valid 200 10m; {proxy} }}
        location /upload {{ client_max_body_size 50m; set $tenant uploads; {proxy} }}"
    );
    let config = changed(&plain_site(&site), "proxy_pass http://payments;", proxy);
    let plain = changed(&config, between(&config, "    server 10.0.0.6", "}"), "server 10.0.0.6:8080 backup;\n");
    let with_cache = |addresses: &ProxyAddresses, config: &str| {
        nginx_with(
            addresses,
            &format!("proxy_cache_path {}/cache keys_zone=site:1m;\n{config}", addresses.folder.display()),
        )
    };
    let ground = application.compare(with_cache, &plain, &guarded(&plain, &["payments"]), 8);
    assert_rejected(&ground, "502", "sorry");
    assert!(get(&ground, "/fallback").ends_with("open"), "the standby serves a rejected call");
}

#[test]
fn a_haproxy_site_is_unchanged() {
    let (application, folder) = (Application::start(), Folder::new());
    let sorry = folder.write("503.http", "HTTP/1.1 503 Sorry\r\nContent-Length: 5\r\n\r\nsorry");
    let frontend = "http-request return status 200 if { path /healthz } || { path /charge }
        http-request deny if { path /denied }
        http-request cache-use site if { path_beg /cached }
        http-response cache-store site
        default_backend payments";
    let backend = format!(
        "errorfile 503 {}
        http-request auth realm shop unless {{ http_auth(users) }} or {{ path /cached }}
        http-request set-path /open if {{ path /download }}
        # After",
        sorry.display()
    );
    let config = changed(&printed("haproxy.md"), "default_backend payments", frontend);
    let config = changed(
        &changed(&config, "# After", &backend),
        "weight 100 agent-check",
        "ssl verify none weight 100 agent-check",
    );
    let config = changed(&config, "10.0.0.6:8080 agent-send", "10.0.0.6:8080 backup agent-send");
    let config =
        format!("{config}\nuserlist users\n user ann insecure-password secret\ncache site\n total-max-size 1\n");
    let ground = application.compare(haproxy_with, &unguarded_haproxy(&config), &config, 8);
    assert_rejected(&ground, "503", "sorry");
}

#[test]
fn an_envoy_site_is_unchanged() {
    let application = Application::start();
    let (ip, port, api) = (application.login.ip(), application.login.port(), "type.googleapis.com/envoy.extensions");
    let no_login = format!(
        "envoy.filters.http.ext_authz: {{'@type': {api}.filters.http.ext_authz.v3.ExtAuthzPerRoute, disabled: true}}"
    );
    let cache = "cache: {'@type': type.googleapis.com/envoy.config.route.v3.FilterConfig, config: {}}";
    let routes = format!(
        "routes: [{{match: {{path: /charge}}, direct_response: {{status: 200}}, typed_per_filter_config: {{{no_login}}}}}, \
         {{match: {{prefix: /cached}}, route: {{cluster: payments}}, typed_per_filter_config: {{{no_login}, {cache}}}}}, \
         {{match: {{path: /healthz}}, direct_response: {{status: 200}}}}, \
         {{match: {{path: /denied}}, direct_response: {{status: 403}}}}, \
         {{match: {{path: /moved}}, route: {{cluster: payments, internal_redirect_policy: {{}}}}}}, "
    );
    let filters = format!(
        "local_reply_config:
            mappers: [{{filter: {{response_flag_filter: {{flags: [UAEX]}}}}, body: {{inline_string: sorry}}}}]
          http_filters:
          - name: envoy.filters.http.ext_authz
            typed_config:
              '@type': {api}.filters.http.ext_authz.v3.ExtAuthz
              http_service: {{server_uri: {{uri: 'http://login', cluster: login, timeout: 60s}}, path_override: /login}}
          - name: cache
            disabled: true
            typed_config:
              '@type': {api}.filters.http.cache.v3.CacheConfig
              typed_config: {{'@type': {api}.http.cache.simple_http_cache.v3.SimpleHttpCacheConfig}}"
    );
    let clusters = format!(
        "  clusters:
  - name: login
    load_assignment:
      cluster_name: login
      endpoints: [{{lb_endpoints: [{{endpoint: {{address: {{socket_address: {{address: {ip}, port_value: {port}}}}}}}}}]}}]
  - name: payments
    transport_socket: {{name: tls, typed_config: {{'@type': {api}.transport_sockets.tls.v3.UpstreamTlsContext}}}}\n"
    );
    let standby = "        - endpoint:\n            address: {socket_address: {address: 10.0.0.6";
    let config = changed(&changed(&printed("envoy.md"), "routes: [", &routes), "http_filters:", &filters);
    let config = changed(&config, "  clusters:\n  - name: payments\n", &clusters);
    let config = changed(&config, standby, &format!("      - priority: 1\n        lb_endpoints:\n{standby}"));
    let plain = unguarded_envoy(&config);
    // Both requests of the internal redirect count. The cache filter's own request does not pass the router.
    let mut ground = application.compare(envoy_with, &plain, &config, 8);
    assert_rejected(&ground, "429", "sorry");
    ground.agent.kill();
    let began = std::time::Instant::now();
    wait_paced("several health checks to fail", || {
        assert!(get(&ground, "/").contains("primary"), "the standby gets no calls without an agent");
        (began.elapsed().as_secs() >= 2).then_some(())
    });
}

/// The service behind TLS, with a primary and a standby instance, and a login server. All are one nginx.
struct Application {
    instances: [SocketAddr; 2],
    login: SocketAddr,
    process: Child,
    _folder: Folder,
}

impl Application {
    fn start() -> Self {
        let (folder, [primary, standby, login]) = (Folder::new(), [(); 3].map(|()| free_address()));
        let mut openssl = Command::new("openssl");
        openssl.current_dir(folder.path()).args(["req", "-x509", "-nodes", "-subj", "/CN=payments", "-newkey", "ec"]);
        Ended::of(openssl.args(["-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", "key", "-out", "certificate"]))
            .well();
        let config = format!(
            "access_log off; client_max_body_size 0; ssl_certificate certificate; ssl_certificate_key key;
            server {{
                listen {primary} ssl;
                location / {{ return 200 'primary $request_method $request_uri $content_length $http_x_breaker_permit'; }}
                location /cached {{ add_header Cache-Control 'public, max-age=600'; return 200 cached; }}
                location /download {{ add_header X-Accel-Redirect /files; return 200; }}
                location /moved {{ return 302 http://shop/target; }}
                location /broken {{ return 503; }}
            }}
            server {{ listen {standby} ssl; return 200 standby; }}
            server {{
                listen {login};
                location /open {{ return 200 open; }}
                location / {{ if ($http_authorization = '') {{ return 401; }} return 200; }}
            }}"
        );
        let (http, log, instances) = (folder.join("unused"), folder.join("unused"), [primary, standby]);
        let addresses =
            ProxyAddresses { address: login, instances, http, log, agent_check: login, folder: folder.join(".") };
        let process = nginx_with(&addresses, &config).spawn().expect("nginx is installed");
        wait_paced("the application to listen", || TcpStream::connect(login).ok());
        Self { instances, login, process, _folder: folder }
    }

    /// Checks that both configurations respond alike, and that the agent counts the `calls` that reach the service.
    fn compare(
        &self,
        proxy: impl Fn(&ProxyAddresses, &str) -> Command,
        plain: &str,
        guarded: &str,
        calls: u64,
    ) -> Ground {
        let start = |config| Ground::start(|addresses| proxy(&addresses.before(self.instances), config));
        let (without, with) = (start(plain), start(guarded));
        let counted = || with.counted("payments");
        if guarded.contains("agent-check") {
            wait_until_haproxy_obeys(&with.agent);
        }
        let (expected, found) = (responses(without.address), responses(with.address));
        for (expected, found) in expected.iter().zip(&found) {
            assert_eq!(found, expected);
        }
        let statuses: Vec<&str> = found.iter().map(|response| &response[9..12]).collect();
        assert_eq!(statuses[..7], ["401", "200", "401", "200", "403", "200", "200"]);
        wait_paced("the failed call to be counted", || (counted().1 > 0).then_some(()));
        wait_paced(&format!("{calls} calls to be counted: {:?}", counted()), || (counted().0 >= calls).then_some(()));
        assert_eq!(counted(), (calls, 1));
        with
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        end(&mut self.process);
    }
}

/// The responses to one request for each feature, without the headers that vary.
fn responses(proxy: SocketAddr) -> Vec<String> {
    let upload = "x".repeat(1_100_000);
    let requests = [
        ("GET /", &[][..], ""),
        ("GET /a%2Fb?c=%20", &[LOGIN], ""),
        ("GET /either", &[], ""),
        ("GET /either", &[LOGIN], ""),
        ("GET /denied", &[LOGIN], ""),
        ("GET /healthz", &[LOGIN], ""),
        ("POST /upload", &[LOGIN], &upload),
        ("GET /cached", &[], ""),
        ("GET /cached", &[], ""),
        ("GET /download", &[LOGIN], ""),
        ("GET /moved", &[LOGIN], ""),
        ("GET /broken", &[LOGIN], ""),
        ("GET /", &[LOGIN], ""),
    ];
    let is_stable = |line: &&str| {
        !["date:", "age:", "x-envoy-upstream-service-time:"].iter().any(|name| line.to_lowercase().starts_with(name))
    };
    let response = |(request, headers, body)| {
        exchange(proxy, request, headers, body).lines().filter(is_stable).collect::<Vec<_>>().join("\n")
    };
    requests.map(response).into()
}

/// Forces the service open, and checks that a rejection is the site's error page and that other routes still work.
fn assert_rejected(ground: &Ground, status: &str, page: &str) {
    ground.agent.ctl(&["force-open", "payments"]).well();
    let rejection =
        wait_paced("a rejection", || Some(get(ground, "/")).filter(|response| response[9..].starts_with(status)));
    assert!(rejection.contains(page), "{rejection}");
    (0..10).for_each(|_| assert!(get(ground, "/healthz").starts_with("HTTP/1.1 200")));
    assert!(exchange(ground.address, "GET /cached", &[], "").starts_with("HTTP/1.1 200"), "the cache still serves");
    for request in ["GET /", "GET /either", "GET /fallback"] {
        assert!(exchange(ground.address, request, &[], "").starts_with("HTTP/1.1 401"), "the login comes first");
    }
    assert!(get(ground, "/")[9..].starts_with(status));
}

fn get(ground: &Ground, path: &str) -> String {
    exchange(ground.address, &format!("GET {path}"), &[LOGIN], "")
}

/// `ann:secret`
const LOGIN: &str = "Authorization: Basic YW5uOnNlY3JldA==";
