//! A site that `breakerd nginx guard` has changed caches, logs and mirrors as its unguarded twin does.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use breaker_client::views::CallCounts;
use breaker_tests::harness::free_address;
use breaker_tests::proxies::{Ground, exchange, nginx_with, status_of, wait_paced};

use super::nginx::guarded;

/// The first server is the upstream, and answers with the URI that it was sent. All locations have the default cache key.
const SITE: &str = r#"
proxy_cache_path FOLDER/cache keys_zone=site:1m;
log_format short '$request_uri $status $upstream_cache_status';
access_log FOLDER/site.log short;
upstream shop { server ORIGIN; }
server {
    listen ORIGIN;
    access_log off;
    location / { return 200 $request_uri; }
    location ~ ^/(quiet/missing|gone) { return 404; }
    location /broken { return 500; }
    location /export { add_header X-Accel-Redirect /store/$arg_from; return 200; }
    location /copy { access_log FOLDER/copies.log short; return 204; }
    location /download { add_header X-Accel-Redirect /files/$http_x_user; add_header Cache-Control no-store; return 200; }
}
server {
    listen 80;
    proxy_cache site;
    proxy_cache_valid 10m;
    add_header X-Cache $upstream_cache_status always;
    location / { proxy_pass http://shop; }
    location /api/ { proxy_pass http://shop/v1/; location /api/old/ { proxy_pass http://shop/v0/; } }
    location /v1/ { limit_except POST { allow all; } proxy_pass http://shop; }
    location /user { rewrite ^ /users/$http_x_user? break; proxy_pass http://shop; }
    location ~ ^/item/(\d+) { proxy_pass http://shop/items?id=$1; }
    location /own { access_log FOLDER/own.log short; add_header X-Own 1 always; proxy_pass http://shop; }
    location /mirrored { mirror /copy; location /mirrored/inner { proxy_pass http://shop; } }
    location = /copy { internal; proxy_cache off; proxy_pass http://ORIGIN; }
    location /quiet { access_log off; proxy_cache off; proxy_intercept_errors on; error_page 404 =200 @index; proxy_pass http://shop; }
    location /gone { proxy_cache_valid 404 10m; proxy_intercept_errors on; error_page 404 = @other; proxy_pass http://shop; }
    location @other { proxy_cache off; rewrite ^ /broken break; proxy_pass http://ORIGIN; }
    location /store/private { internal; proxy_cache off; proxy_pass http://ORIGIN/broken; }
    location /store/public { proxy_cache off; proxy_pass http://ORIGIN/broken; }
    location @index { access_log off; return 200 index; }
    location /bound { proxy_bind 127.0.0.1; proxy_pass http://shop; }
    location /stale { proxy_bind 127.0.0.1; proxy_cache_valid 1s; proxy_cache_use_stale timeout; proxy_pass http://shop; }
}
"#;

/// Each with the value of `X-User`. Some are the same request to the upstream, and others only look alike.
const CACHED: [(&str, &str); 16] = [
    ("/a", ""),
    ("/a?", ""),
    ("/a?b=%20", ""),
    ("/api/a?b", ""),
    ("/v1/a?b", ""),
    ("/api//a?b", ""),
    ("/api/old/a?b", ""),
    ("/user?from=mail", "ann"),
    ("/user?from=feed", "ann"),
    ("/user?from=mail", "bob"),
    ("/item/7/blue", ""),
    ("/item/7/red", ""),
    ("/own", ""),
    ("/mirrored/inner", ""),
    ("/bound", ""),
    ("/files/ann", ""),
];

/// These get keys that differ from nginx's.
const ESCAPED: [(&str, &str); 6] =
    [("/a%3Fb=%20", ""), ("/%61", ""), ("/api/a%3Fb", ""), ("/api/a%20b", ""), ("/api/a%2520b", ""), ("/user", "a?b")];

struct Site {
    ground: Ground,
    folder: PathBuf,
}

impl Site {
    fn start(config: &str) -> Self {
        let mut folder = PathBuf::new();
        let ground = Ground::start(|addresses| {
            folder.clone_from(&addresses.folder);
            let config = config.replace("FOLDER", &folder.to_string_lossy());
            nginx_with(addresses, &config.replace("ORIGIN", &free_address().to_string()))
        });
        Self { ground, folder }
    }

    fn get(&self, (uri, user): (&str, &str)) -> String {
        let response = exchange(self.ground.address, &format!("GET {uri}"), &[&format!("X-User: {user}")], "");
        response.split_inclusive('\n').filter(|line| !line.starts_with("Date:")).collect()
    }

    /// nginx names each entry after the hash of its key.
    fn cache_entries(&self) -> BTreeSet<String> {
        let entries = fs::read_dir(self.folder.join("cache")).expect("nginx has created it");
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    fn logs(&self) -> [String; 3] {
        ["site.log", "own.log", "copies.log"].map(|log| fs::read_to_string(self.folder.join(log)).unwrap_or_default())
    }
}

#[test]
fn a_guarded_nginx_site_matches_its_twin_and_keeps_its_cache_while_open() {
    let (twin, site) = (Site::start(SITE), Site::start(&guarded(SITE, &["shop"])));
    let compare = |requests: &[(&str, &str)]| {
        for request in requests.iter().chain(requests) {
            assert_eq!(site.get(*request), twin.get(*request), "{request:?}");
        }
    };
    compare(&CACHED);
    compare(&[("/download", "ann"), ("/download", "bob")]);
    assert_eq!(site.cache_entries(), twin.cache_entries());
    compare(&ESCAPED);
    for uri in ["/gone", "/export?from=private", "/export?from=public", "/store/public"] {
        compare(&[(uri, ""); 3]);
    }
    // More than all the calls so far, so that they show in the count. nginx drops lines if the agent falls far behind.
    for calls in (40..=200).step_by(40) {
        (0..10).for_each(|_| compare(&[("/quiet", ""), ("/quiet/missing", "")]));
        wait_paced("the calls without a log to count", || (totals(&site).succeeded >= calls).then_some(()));
    }
    assert_eq!(totals(&site).failed, 0, "only the unguarded upstream has failed");
    wait_paced("the logs to be equal", || (site.logs() == twin.logs()).then_some(()));
    assert!(site.logs().iter().all(|log| !log.is_empty()));

    site.get(("/stale", ""));
    site.ground.agent.ctl(&["force-open", "shop"]).well();
    let is_rejected = |number| status_of(&site.get((&format!("/download/{number}"), ""))) == Some(502);
    wait_paced("rejections", || (0..20).all(is_rejected).then_some(()));
    for request in CACHED.into_iter().chain(ESCAPED) {
        assert_eq!(site.get(request), twin.get(request), "{request:?}");
    }
    let before = wait_paced("the stale page", || site.get(("/stale", "")).contains("STALE").then(|| rejected(&site)));
    for (uri, header) in
        [("/new", "X-Cache"), ("/api/new", "X-Cache"), ("/own/new", "X-Own"), ("/bound/new", "X-Cache")]
    {
        let response = site.get((uri, ""));
        assert!(status_of(&response) == Some(502) && response.contains(header), "{uri}: {response}");
        assert!(response.contains("Retry-After: 1"), "{uri}: {response}");
    }
    wait_paced("the rejections to count", || (rejected(&site) >= before + 4).then_some(()));
}

fn totals(site: &Site) -> CallCounts {
    site.ground.agent.service_view("shop").totals
}

fn rejected(site: &Site) -> u64 {
    site.ground.agent.service("shop").rejected
}
