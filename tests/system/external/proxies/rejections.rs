//! An nginx site keeps its caches, headers, standbys and gRPC streams while a service is open.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::thread::spawn;

use breaker_tests::harness::free_address;
use breaker_tests::proxies::{Ground, exchange, nginx_with, status_of, wait_paced};

use super::nginx::{guarded, plain_site};

const CACHING: [&str; 4] = ["proxy", "fastcgi", "uwsgi", "scgi"];

fn pass(protocol: &str) -> String {
    format!("{protocol}_pass {}", if protocol == "proxy" { "http://" } else { "" })
}

fn start(config: &str) -> Ground {
    Ground::start(|addresses| {
        let folder = addresses.folder.display();
        let caches = CACHING.map(|name| format!("{name}_cache_path {folder}/{name}-cache keys_zone={name}:1m;\n"));
        nginx_with(addresses, &(caches.concat() + config))
    })
}

fn force(ground: &Ground, verb: &str, status: u16) {
    ground.agent.ctl(&[verb, "payments"]).well();
    wait_paced(verb, || (0..20).all(|_| ground.call().status == status).then_some(()));
}

/// Starts an application that answers every request with 200.
fn application(protocol: &str) -> SocketAddr {
    let response: &[u8] = match protocol {
        // A record of output, and one that ends the request.
        "fastcgi" => b"\x01\x06\0\x01\0\x16\0\0Status: 200 OK\r\n\r\npage\x01\x03\0\x01\0\x08\0\0\0\0\0\0\0\0\0\0",
        _ => b"HTTP/1.0 200 OK\r\n\r\npage",
    };
    let address = free_address();
    let listener = TcpListener::bind(address).expect("the address is free");
    spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let sent = stream.read_exact(&mut [0]).and_then(|()| stream.write_all(response));
            sent.and_then(|()| stream.shutdown(Shutdown::Write))
                .and_then(|()| io::copy(&mut stream, &mut io::sink()))
                .ok();
        }
    });
    address
}

#[test]
fn nginx_serves_its_caches_and_stores_no_rejection() {
    let headers = "add_header X-Site shop always; add_header X-Cache $upstream_cache_status;";
    let mut upstreams = vec!["payments".to_owned()];
    let locations = CACHING.map(|name| {
        let address = application(name);
        upstreams.push(format!("{address}=payments"));
        let cached = format!("{headers} {name}_cache {name}; {}{address};", pass(name));
        format!(
            "{name}_cache_key $uri; {name}_cache_valid any 10m;
            location /{name} {{ {cached} }}
            location /{name}/expired {{ {cached} {name}_cache_valid 1s; {name}_cache_valid any 10m; }}
            location /{name}/ignoring {{ {cached} {name}_ignore_headers X-Accel-Expires Cache-Control Set-Cookie; }}
            location /{name}/stale {{ {cached} {name}_cache_valid 1s; {name}_cache_use_stale error; }}"
        )
    });
    let ground =
        start(&guarded(&plain_site(&locations.concat()), &Vec::from_iter(upstreams.iter().map(String::as_str))));
    let assert_all = |page: &str, status| {
        CACHING.map(|name| {
            let response = exchange(ground.address, &format!("GET /{name}/{page}"), &[], "");
            assert!(
                status_of(&response) == Some(status) && response.contains("X-Site: shop"),
                "{name}/{page}: {response}"
            );
            response
        })
    };
    assert_all("hit", 200);
    assert_all("expired", 200);
    assert_all("stale", 200);
    force(&ground, "force-open", 502);
    assert_all("hit", 200);
    wait_paced("stale pages", || assert_all("stale", 200).iter().all(|page| page.contains("STALE")).then_some(()));
    for (verb, status) in [("force-open", 502), ("force-close", 200)] {
        force(&ground, verb, status);
        for page in ["miss", "expired", "ignoring"] {
            assert_all(page, status);
        }
    }
}

#[test]
fn nginx_counts_each_refresh_in_the_background() {
    let address = application("proxy");
    let site = plain_site(&format!(
        "location /page {{ proxy_cache proxy; proxy_cache_valid 1s; proxy_cache_use_stale updating;
            proxy_cache_background_update on; add_header X-Cache $upstream_cache_status;
            proxy_pass http://{address}; }}"
    ));
    let ground = start(&guarded(&site, &[&format!("{address}=pages")]));
    wait_paced("a refresh", || exchange(ground.address, "GET /page", &[], "").contains("STALE").then_some(()));
    wait_paced("both calls to count", || (ground.counted("pages").0 == 2).then_some(()));
}

#[test]
fn nginx_rejects_a_grpc_request_before_its_body_ends() {
    let ground = start(&guarded(&plain_site("location /chat { grpc_pass payments; lingering_close off; }"), &[]));
    force(&ground, "force-open", 502);
    assert_eq!(status_of(&exchange(ground.address, "POST /chat", &["Transfer-Encoding: chunked"], "")), Some(502));
}

#[test]
fn nginx_counts_a_rejection_that_a_guarded_standby_serves() {
    let address = application("proxy");
    let site = plain_site(&format!(
        "location /pair {{ error_page 502 = @standby; proxy_pass http://{address}; }}
        location @standby {{ proxy_pass http://payments; }}"
    ));
    let ground = start(&guarded(&site, &["payments", &format!("{address}=primary")]));
    ground.agent.ctl(&["force-open", "primary"]).well();
    for _ in 0..5 {
        wait_paced("the standby", || exchange(ground.address, "GET /pair", &[], "").ends_with("well\n").then_some(()));
    }
    wait_paced("each rejection to count", || (ground.agent.service("primary").rejected == 5).then_some(()));
    ground.wait_told();
}

#[test]
fn nginx_counts_a_rejected_miss_and_can_answer_503() {
    let address = application("proxy");
    let site = plain_site(&format!(
        "location /miss {{ proxy_cache proxy; error_page 502 =503 /50x.html; proxy_pass http://{address}; }}
        location = /50x.html {{ add_header X-Site shop always; access_log /dev/null combined if=0; return 200 sorry; }}"
    ));
    let ground = start(&guarded(&site, &[&format!("{address}=pages")]));
    ground.agent.ctl(&["force-open", "pages"]).well();
    let call = || exchange(ground.address, "GET /miss", &[], "");
    let response = wait_paced("a rejection", || Some(call()).filter(|response| response.ends_with("sorry")));
    assert!(status_of(&response) == Some(503) && response.contains("Retry-After: 1"), "{response}");
    wait_paced("it to count", || (ground.agent.service("pages").rejected == 1).then_some(()));
}
