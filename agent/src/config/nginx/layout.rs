//! Places the lines of a plan: each guard, and what it needs in its server, in `http` and in the error pages.
//!
//! A template that copies the lines must follow the same rules:
//!
//! - The server's `if` for the mirror comes first. A location's lines follow its `if` blocks and precede any `break`.
//!   Nested locations need their own, and the `if` block has the location's protocol, as in `grpc_pass
//!   breakerd_refused;`.
//! - The agent's `access_log` applies to every location in which a request can end.
//! - `add_header Retry-After` goes beside the headers that apply to the location and its error pages. Inherited mirrors
//!   are repeated, without `mirror_request_body off`.
//! - An error page with an unguarded upstream needs two `set` lines.
//! - A cache needs a key without `$proxy_host`, which the default key contains. Background updates need `log_subrequest
//!   on`.
//! - With `proxy_bind`, rejections go to an upstream whose only server is `down`, and whose name contains
//!   `breakerd_refused`.
//!
//! In a template, `error_page 502 =503` inside the `if` block changes the status of rejections alone.

use std::collections::{BTreeMap, BTreeSet};

use super::lines::{self, Rejection};
use super::location::{included_log_that_is_off, is_log_off};
use super::marks::Insertion;
use super::pass::Pass;
use super::plan::Plan;
use super::server::Server;
use super::tree::{Block, Entry};

/// Returns the insertions for each file, by its index.
pub(super) fn place(http: Block<'_>, plan: &Plan<'_>, socket: &str) -> BTreeMap<usize, Vec<Insertion>> {
    let mut layout = Layout {
        plan,
        socket,
        files: BTreeMap::new(),
        seen: BTreeSet::new(),
        has_http_log: false,
        has_disabled_log: false,
    };
    for (location, guard) in plan.guards.values() {
        layout.add(*location, guard.after, guard.lines.clone());
    }
    plan.guarded_servers().for_each(|server| layout.add_to_server(server));
    if !plan.guards.is_empty() {
        layout.add_to_http(http);
    }
    layout.files
}

struct Layout<'a> {
    plan: &'a Plan<'a>,
    socket: &'a str,
    files: BTreeMap<usize, Vec<Insertion>>,
    /// Several locations, or several inclusions of one file, may need the same lines at the same place.
    seen: BTreeSet<(usize, usize, Vec<String>)>,
    has_http_log: bool,
    has_disabled_log: bool,
}

impl Layout<'_> {
    fn add_to_server(&mut self, server: &Server<'_>) {
        self.add(server.block, None, vec![lines::SERVER_START.to_owned()]);
        let is_guarded = |location: &Block<'_>| self.plan.guards.contains_key(&location.index);
        let pages = server.locations().filter(is_guarded).flat_map(|location| server.error_pages(location));
        let is_unguarded_upstream = |page: &Block<'_>| {
            !is_guarded(page) && Pass::of(*page).is_some() && !server.subrequests.contains_key(&page.index)
        };
        for page in pages.filter(is_unguarded_upstream).collect::<Vec<_>>() {
            self.add(page, None, lines::UNGUARDED_CALL.map(str::to_owned).into());
        }
        for location in server.locations() {
            let is_guarded = self.plan.guards.contains_key(&location.index);
            // With X-Accel-Redirect, a request can end in any location.
            self.add_log(location, is_guarded);
            if (is_guarded || server.redirect_targets.contains(&location.index))
                && let Some(level) = location.defining_block("add_header").filter(|level| level.head.name != "http")
            {
                self.add(level, level.own("add_header").last(), vec![lines::RETRY_AFTER.to_owned()]);
            }
        }
        self.add(server.block, server.block.entries().last(), lines::mirror_location(self.socket));
    }

    /// Adds the agent's log beside those that apply, because one in the location itself would replace them.
    fn add_log(&mut self, location: Block<'_>, is_guarded: bool) {
        let Some(level) = location.defining_block("access_log") else { return };
        let line = vec![lines::access_log(self.socket)];
        if is_log_off(location) {
            if included_log_that_is_off(location).is_some() {
                return;
            }
            // A guard has this line already. Another place that includes the location may have logs to inherit.
            if !is_guarded && (level.index == location.index || !self.plan.is_shared(location)) {
                self.add(location, None, line);
            }
            self.disable_own_logs(location);
        } else if level.head.name == "http" {
            self.has_http_log = true;
        } else {
            self.add(level, level.own("access_log").last(), line);
        }
    }

    /// `access_log off` would disable the agent's log too. That one alone has the same effect on the site's logs.
    fn disable_own_logs(&mut self, location: Block<'_>) {
        let entries = location.entries();
        for (index, log) in entries.iter().enumerate().filter(|(_, entry)| entry.name == "access_log") {
            let before = index.checked_sub(1).map(|before| &entries[before]);
            self.add(location, before, vec![lines::DISABLED_START.to_owned()]);
            self.add(location, Some(log), vec!["}".to_owned()]);
            self.has_disabled_log = true;
        }
    }

    fn add_to_http(&mut self, http: Block<'_>) {
        let guards = || self.plan.guards.values().map(|(_, guard)| guard);
        let mut definitions = lines::definitions(self.socket);
        if guards().any(|guard| guard.rejection == Rejection::Down) {
            definitions.push(lines::DOWN_UPSTREAM.to_owned());
        }
        definitions.extend(self.has_disabled_log.then(|| lines::NEVER.to_owned()));
        let maps: BTreeSet<_> = guards().filter_map(|guard| guard.cache_key.as_ref()?.map.as_ref()).collect();
        definitions.extend(maps.into_iter().flatten().cloned());
        let mut settings = lines::log_formats();
        settings.extend(self.has_http_log.then(|| lines::access_log(self.socket)));
        settings.push(lines::RETRY_AFTER.to_owned());

        let first_server = http.own("server").first().map_or(0, |server| server.statement.span.start);
        let before_servers = http.entries().iter().rfind(|entry| entry.statement.span.start < first_server);
        // nginx refuses these settings after the first map.
        let map_size = http.entries().iter().rfind(|entry| entry.name.starts_with("map_hash_"));
        self.add(
            http,
            map_size.filter(|size| size.statement.span.start >= first_server).or(before_servers),
            definitions,
        );
        self.add(http, before_servers, settings);
    }

    fn add(&mut self, block: Block<'_>, after: Option<&Entry<'_>>, lines: Vec<String>) {
        let (file, insertion) = block.insertion(after, lines);
        if self.seen.insert((file, insertion.offset, insertion.lines.clone())) {
            self.files.entry(file).or_default().push(insertion);
        }
    }
}
