//! Configurations in memory. `tests/system/external/proxies` runs the results in nginx.

use std::io;
use std::path::{Path, PathBuf};

use super::{BYTES_MAX, Files, Note, Report, Selection, guard, unguard};

/// The first file is the main one. A pattern may end with `*`.
#[derive(Clone, Debug, PartialEq)]
struct Memory(Vec<(PathBuf, Vec<u8>)>);

impl Files for Memory {
    fn read(&self, path: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
        self.0.iter().find(|(name, _)| name == path).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn matching(&self, pattern: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.0.iter().map(|(name, _)| name.clone()).filter(|name| name.parent() == pattern.parent()).collect())
    }
}

impl Memory {
    fn of(files: &[(&str, &str)]) -> Self {
        Self(files.iter().map(|(name, text)| (PathBuf::from(name), text.as_bytes().to_vec())).collect())
    }

    fn site(server: &str) -> Self {
        Self::of(&[("nginx.conf", &format!("http {{ access_log a.log; server {{ {server} }} }}"))])
    }

    fn guard(&self, upstreams: &[(&str, Option<&str>)]) -> Result<Report, Note> {
        let upstreams = upstreams.iter().map(|(name, service)| ((*name).to_owned(), service.map(str::to_owned)));
        let selection = Selection { upstreams: upstreams.collect(), log_socket: "/run/breakerd/nginx.log".to_owned() };
        guard(&self.0[0].0, self, &selection)
    }

    fn with(&self, report: &Report) -> Self {
        let new = |path| report.changes.iter().find(|change| &change.path == path).map(|change| &change.new);
        Self(self.0.iter().map(|(path, old)| (path.clone(), new(path).unwrap_or(old).clone())).collect())
    }

    fn unguarded(&self) -> Self {
        self.with(&unguard(&self.0[0].0, self).unwrap())
    }

    /// Guards all upstreams, and checks that this is idempotent and reversible.
    fn guarded(&self) -> Self {
        let guarded = self.with(&self.guard(&[]).unwrap());
        assert!(guarded.guard(&[]).unwrap().changes.is_empty());
        assert_eq!(&guarded.unguarded(), self);
        guarded
    }

    fn text(&self, file: usize) -> String {
        String::from_utf8_lossy(&self.0[file].1).into_owned()
    }

    /// The main file on one line, without marks.
    fn words(&self) -> String {
        self.text(0).split_whitespace().filter(|word| !word.starts_with("#b")).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn the_manual_shows_what_the_command_adds() {
    let page = include_str!("../../../docs/nginx.md").rsplit("```").nth(1).unwrap().strip_prefix("nginx").unwrap();
    let shown = Memory::of(&[("nginx.conf", &format!("http {{{page}}}\n"))]);
    assert_eq!(shown.unguarded().guarded().text(0), shown.text(0));
}

#[test]
fn the_text_of_a_site_is_kept_byte_for_byte() {
    let site = r#"http{access_log a.log; # } "
        map $a $b { '' "}"; ~^a#b{ } }
        server{set $a ${b}c; set $c 'x #b
            \' y';
          location /lua { content_by_lua_block { t = {"}", '\'}', [=[ ]] } #b
            ]=]} -- it's }
            --[[ } ]] } }
          location ~ "^/a{2}" { if ($a = "b") { return 403; } proxy_pass "http://pay";} # last
        }}"#;
    let latin1 = [b"# caf\xe9\n", site.as_bytes()].concat();
    for text in [site.into(), site.replace('\n', "\r\n").into(), format!("\u{feff}{site}\n").into(), latin1] {
        let guarded = Memory(vec![("nginx.conf".into(), text)]).guarded();
        assert!(guarded.words().contains("{ return 403; } set $breaker_service pay;"), "{}", guarded.text(0));
        assert!([0, guarded.text(0).matches('\n').count()].contains(&guarded.text(0).matches("\r\n").count()));
    }
}

#[test]
fn lines_follow_the_site_and_its_inheritance() {
    for (server, expected) in [
        ("location / { fastcgi_pass unix:/run/php.sock; }", "set $breaker_service php.sock;"),
        ("location / { grpc_pass grpcs://pay; }", "refused; grpc_pass breakerd_refused; }"),
        ("location / { proxy_pass http://pay$request_uri; }", "set $breaker_service pay;"),
        ("location / { rewrite a b last; rewrite c d break; proxy_pass http://pay; }", "b last; set $breaker_service"),
        ("add_header A b; location / { proxy_pass http://pay; }", "add_header A b; add_header Retry-After"),
        ("location / { access_log b.log; proxy_pass http://pay; }", "b.log; access_log syslog:"),
        ("access_log off; location / { proxy_pass http://pay; }", "mirror_request_body off; access_log syslog:"),
        (
            "location / { access_log off; proxy_pass http://pay; }",
            "if=$breaker_calls; if ($breaker_never) { access_log off; }",
        ),
        (
            "location / { proxy_pass http://pay; } location /a { access_log b.log; access_log off; }",
            "calls; if ($breaker_never) { access_log b.log; } if ($breaker_never) { access_log off; } }",
        ),
        (
            "proxy_cache c; proxy_cache_use_stale timeout updating; location / { proxy_pass http://pay; }",
            "proxy_cache_use_stale error timeout updating;",
        ),
        (
            "error_page 404 @a; location / { proxy_pass http://pay; } location @a { proxy_pass http://$cms; }",
            r#"@a { set $breaker_calls "$breaker_calls$breaker_call\t\t/$upstream_status";"#,
        ),
        ("mirror '/m'; location /a { proxy_pass http://pay; }", "mirror /.breakerd; mirror '/m'; proxy_pass"),
        ("proxy_bind 10.0.0.1; location / { proxy_pass http://pay; }", "http://breakerd_refused_down; }"),
        ("proxy_bind 10.0.0.1; location / { proxy_bind off; proxy_pass http://pay; }", "http://breakerd_refused; }"),
        ("proxy_cache c; location / { proxy_pass https://pay; }", r#"proxy_cache_key "https://pay$breaker_uri";"#),
        ("proxy_cache c; location ~ (.*) { proxy_pass http://pay/a$1; }", r#"proxy_cache_key "http://pay/a$1";"#),
        (
            "proxy_cache c; proxy_cache_key $scheme$proxy_host:${proxy_port}$uri; location / { proxy_pass http://a:80; }",
            r#"proxy_cache_key "${scheme}a:80${uri}";"#,
        ),
        (
            "error_page 502 /5.html; location / { proxy_pass http://pay; } location ~ html$ { access_log b.log; }",
            "b.log; access_log syslog:",
        ),
        (
            r"auth_request /login; location /login { } location ~ \.php$ { fastcgi_pass php; }",
            "set $breaker_service php;",
        ),
    ] {
        let guarded = Memory::site(server).guarded();
        assert!(guarded.words().contains(expected), "{server}\n{}", guarded.text(0));
    }
}

#[test]
fn a_location_that_a_guard_would_change_is_left_alone() {
    for (server, reason) in [
        ("auth_request /a/b; location /a { PASS }", "serves this auth_request"),
        ("mirror /a.php; location / { } location ~ php$ { PASS }", "serves this mirror"),
        ("auth_request /a; location ~ ^/(?!b) { PASS }", "serves this auth_request"),
        ("location / { proxy_pass http://$backend; }", "--upstream '$backend=SERVICE'"),
        ("disable_symlinks on; location / { PASS }", "disable_symlinks"),
        ("location / { try_files $uri @other; PASS }", "fallback of try_files"),
        ("location / { if ($a) { proxy_pass http://other; } PASS }", "chooses the upstream"),
        ("location / { limit_except GET { PASS } }", "chooses the upstream"),
        ("location / { if ($a) { add_header A b; } PASS }", "add_header inside if"),
        ("location / { if ($a) { rewrite a b break; } PASS }", "break inside if"),
        ("location / { rewrite a b break; if ($a) { set $b c; } PASS }", "follows a break"),
        ("location / { mirror off; PASS }", "mirror of its own"),
        ("location / { PASS location /a { mirror @b; } }", "lose its body"),
        ("proxy_cache c; proxy_bind $a; proxy_cache_valid any 1m; location / { PASS }", "would store rejections"),
        ("proxy_cache c; location / { proxy_cache_key $proxy_host$uri; PASS }", "changes $proxy_host"),
        ("map $proxy_host $a { } proxy_cache c; proxy_cache_key $a$uri; location / { PASS }", "a map derives"),
        ("proxy_cache c; location / { try_files $uri/a =404; PASS }", "try_files changes the cache key"),
        ("proxy_cache c; location ~ (a) { proxy_set_header A $1; PASS }", "numbered capture"),
        ("proxy_cache c; location /a { rewrite a b break; proxy_pass http://pay/c; }", "after a break"),
        ("proxy_cache c; location / { PASS location /a { proxy_pass $url; } }", "inherit the cache key"),
        ("proxy_cache c; proxy_cache_background_update on; location / { log_subrequest off; PASS }", "updates"),
    ] {
        let report = Memory::site(&server.replace("PASS", "proxy_pass http://pay;")).guard(&[]).unwrap();
        assert!(report.not_guarded.iter().any(|note| note.reason.contains(reason)), "{server}\n{report:?}");
        assert!(report.changes.is_empty(), "{server}");
    }
    let report = Memory::of(&[("a", "http { server { location / { proxy_pass http://pay; } } }")]).guard(&[]).unwrap();
    assert!(report.not_guarded[0].reason.contains("built-in"));
}

#[test]
fn an_included_location_is_guarded_only_if_all_its_contexts_agree() {
    let files = |second| {
        Memory::of(&[
            ("nginx.conf", "http {\n\taccess_log a.log;\n\tinclude sites/*;\n\tmap_hash_max_size 9;\n}\n"),
            ("sites/a", "server {\n\tinclude api;\n\tlocation /b { proxy_pass http://b; }\n}\n"),
            ("sites/b", second),
            ("api", "# The API\nlocation /api {\n\tproxy_pass http://pay;\n}\n"),
        ])
    };
    let agreeing = files("server { add_header A b; include api; }").guarded();
    assert_eq!(agreeing.text(3).matches("\n\tset $breaker_service pay;").count(), 1);
    assert!([1, 2].iter().all(|file| agreeing.text(*file).contains("location = /.breakerd")));
    assert!(agreeing.words().contains("always; include sites/*; map_hash_max_size 9; upstream breakerd_refused"));

    let report = files("server { proxy_bind 10.0.0.1; include api; }").guard(&[]).unwrap();
    assert!(report.not_guarded[0].to_string().starts_with("api:2: location /api: its file is included in several"));
    assert_eq!(report.changes.iter().map(|change| &change.path).collect::<Vec<_>>(), ["nginx.conf", "sites/a"]);
}

#[test]
fn a_log_that_an_included_file_turns_off_is_reported() {
    let report = |server: &str| {
        let main = format!("http {{ access_log a.log; server {{ {server} }} }}");
        Memory::of(&[("nginx.conf", &main), ("quiet", "access_log off;")]).guard(&[]).unwrap()
    };
    let page = report("error_page 404 @a; location / { proxy_pass http://pay; } location @a { include quiet; }");
    assert!(page.changes.is_empty() && page.not_guarded[0].reason.contains("hides calls"), "{page:?}");
    let files = report("location / { proxy_pass http://pay; } location /files { internal; include quiet; }");
    assert!(files.guarded.len() == 1 && files.differences[0].reason.contains("not counted"), "{files:?}");
}

#[test]
fn only_the_selected_upstreams_are_guarded() {
    let site = Memory::site("location /a { proxy_pass http://a; } location /b { proxy_pass http://$b/; }");
    let report = site.guard(&[("$b", Some("billing"))]).unwrap();
    assert_eq!(report.guarded.iter().map(|location| &location.service).collect::<Vec<_>>(), ["billing"]);
    assert!(site.guard(&[("c", None)]).unwrap_err().reason.contains("the upstream c"));
}

#[test]
fn a_second_run_follows_the_edits_of_a_site() {
    let edit = |site: &Memory, old, new| Memory::of(&[("nginx.conf", &site.text(0).replace(old, new))]);
    let guarded = Memory::site("location / { proxy_pass http://pay; }").guarded();
    let edited = edit(&guarded, "proxy_pass http://pay;", "grpc_pass chat;");
    let expected = Memory::site("location / { grpc_pass chat; }").guarded();
    assert_eq!(edited.with(&edited.guard(&[]).unwrap()), expected);

    let commented = edit(&guarded, "location / {", "location / { # all");
    assert!(commented.unguarded().text(0).contains("# all\n proxy_pass"));

    let edited = edit(&guarded, "proxy_pass http://pay;", "\nmirror off;\nproxy_pass http://pay;");
    let line = |part| edited.text(0).lines().position(|line| line.contains(part)).unwrap() + 1;
    let expected = format!("nginx.conf:{}: location /: nginx.conf:{}: ", line("location / "), line("mirror off"));
    assert!(edited.guard(&[]).unwrap().not_guarded[0].to_string().starts_with(&expected));
}

#[test]
fn a_configuration_that_cannot_be_processed_is_refused() {
    let (deep, large) = ("a {".repeat(99), " ".repeat(BYTES_MAX + 1));
    for (text, expected) in [
        ("server { }", "a: found no http block"),
        ("http {\n a b }", "a:2: this directive lacks"),
        ("http {\n a 'b; }", "a:2: this string lacks"),
        ("\nhttp {", "a:2: this block lacks"),
        ("h\0t\0", "a:1: found a NUL byte"),
        ("http {\n include a; }", "a:2: a includes itself"),
        ("http { include b; }", "a:1: cannot read b"),
        ("http { #b\n}", "a:1: only a part"),
        ("if (a) { #b\n b;\n} #b", "a:2: this directive is inside"),
        ("http {\n deny all; #b\n}", "a:2: the comment #b marks"),
        ("http { log_format breakerd a; }", "a:1: this belongs to a guard"),
        (&deep, "a:1: blocks are nested too deeply"),
        (&large, "a: the configuration exceeds 16 MiB"),
    ] {
        let error = Memory::of(&[("a", text)]).guard(&[]).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn includes_are_limited_in_depth_and_in_number() {
    let chain = |length: usize, copies| {
        let text = |next: usize| format!("include {next};").repeat(if next > length { 0 } else { copies }).into();
        Memory((0..=length).map(|file| (file.to_string().into(), text(file + 1))).collect())
    };
    assert!(chain(17, 1).guard(&[]).unwrap_err().reason.contains("nested more than 16"));
    assert!(chain(12, 9).guard(&[]).unwrap_err().reason.contains("1000000 directives"));
}
