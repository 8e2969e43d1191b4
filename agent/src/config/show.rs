//! The output of `breakerd config show`: every effective value with its source.
//!
//! A listing has rows of path, value and source, in the order of the example file. As text it is YAML with the sources
//! as comments; as JSON, an object of `{value, source, layer}`. Loading the text again, for one service or for all,
//! gives the same policies. Unset values are commented out. So are defaults derived from other settings, which would
//! otherwise stop following each service's own values.
//!
//! Sources omit the file's directory to keep lines short.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;

use crate::core::name::ServiceName;

use super::host::source::{Source, Sourced};
use super::policy::effective::unwritten;
use super::policy::interactions::Interactions;
use super::policy::layer::{Layer, Origin, Row};
use super::policy::services::{NamedLayer, TUNED_LAYER};
use super::secrets::redacted;
use super::yaml::setting::{ScalarSetting, Setting, Shown};
use super::yaml::unit::Between;
use super::{Config, FleetSettings};

mod governing;
mod notes;
mod portable;
mod text;

/// Effective values with their sources.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    notes: Vec<String>,
    lines: Vec<ListingLine>,
}

#[derive(Clone, Debug, PartialEq)]
struct ListingLine {
    path: Vec<String>,
    shown: Shown,
    source: String,
    /// The service, pattern or `defaults` that set it; `None` outside policies and for built-in values.
    layer: Option<String>,
    origin: Option<Origin>,
    /// The setting that an unwritten value follows from.
    implied_by: Option<String>,
    /// The side effects of a written key.
    notes: Vec<String>,
    /// Whether the line is commented out.
    is_comment: bool,
}

impl Listing {
    /// Adds notes above the listing, one per line.
    pub fn noting(mut self, notes: impl IntoIterator<Item = String>) -> Self {
        self.notes.extend(notes);
        self
    }

    /// Replaces every value that can hold a secret.
    pub fn redacted(mut self) -> Self {
        for line in &mut self.lines {
            if let Some(value) = line.redacted() {
                line.shown = Shown::Json(value);
            }
        }
        self
    }
}

impl ListingLine {
    fn new(path: Vec<String>, shown: Shown, source: String) -> Self {
        Self { path, shown, source, layer: None, origin: None, implied_by: None, notes: Vec::new(), is_comment: false }
    }

    fn redacted(&self) -> Option<serde_json::Value> {
        redacted(&self.path, &self.shown.json())
    }
}

impl Config {
    /// What holds for one service: its merged policy, each key with the layer that wrote it.
    pub fn show_service(&self, service: &ServiceName) -> Listing {
        let mut notes = vec![format!("effective settings for {service}")];
        if !self.admits(service) {
            notes.push("rejected: the service is not listed, and unknown_services is refuse".to_owned());
        }
        let mut page = Listing { notes, lines: Vec::new() };
        let policy = self.services.interactions(service);
        let mut complete = policy.layer.clone().completed_by(Layer {
            authority: unwritten(self.cluster.authority.value),
            cluster_recovery_timeout: unwritten(Between(self.cluster.recovery_timeout.value)),
            ..self.services.effective(service).layer()
        });
        if policy.policy.rate_limit.is_some() && policy.policy.rate_limit_of(service).is_none() {
            complete.rate_limit = unwritten(None);
        }
        let is_limited = |name: &ServiceName| self.policy_of(name).rate_limit_of(name).is_some();
        let limited = std::iter::successors(service.parent(), ServiceName::parent).filter(is_limited);
        page.notes.extend(limited.map(|name| format!("its calls count towards the rate_limit of {name}")));
        self.push_layer(&mut page, &["circuit_breaker"], &complete);
        page.only_list(&[LEASE]);
        page.mark_implied(&policy);
        page.mark_agent_wide();
        page.attach(policy.notes(self.peer_authority()));
        page
    }

    /// Rebuilds a policy from the JSON of [`Config::show_service`], as the defaults of a new configuration. Returns
    /// `None` if this release cannot read it.
    pub fn of_shown_policy(shown: &serde_json::Value) -> Option<Self> {
        let mut policy = shown.get("circuit_breaker")?.as_object()?.clone();
        // These may be redacted, and do not affect when the breaker trips.
        policy.retain(|key, _| !["fallback", "health_check"].contains(&key.as_str()));
        let policy = written(&policy.into()).unwrap_or_else(|| json!({}));
        Self::load(&json!({ "circuit_breaker": policy }).to_string(), "the agent's policy").ok()
    }

    /// Everything: the host's settings, the policy of services that are not listed, and what each layer writes.
    pub fn show(&self) -> Listing {
        let mut page = self.show_values();
        page.attach(self.all_notes());
        page
    }

    /// As [`Config::show`], without the notes, which take a merge of every policy.
    pub(super) fn show_values(&self) -> Listing {
        let mut page = Listing {
            notes: vec!["all settings; --service NAME shows the effective settings of one service".to_owned()],
            lines: Vec::new(),
        };
        self.push_host(&mut page);
        let [defaults, listed @ ..] = self.services.layers() else { return page };
        let effective = self.services.defaults();
        let complete = defaults.written.clone().completed_by(effective.layer());
        self.push_layer(&mut page, &["circuit_breaker"], &complete);
        page.only_list(FOLLOWING);
        page.mark_implied(&Interactions { layer: defaults.written.clone(), policy: &effective.policy, order: vec![0] });
        for NamedLayer { name, written } in listed {
            let path = ["services", name, "circuit_breaker"];
            let before = page.lines.len();
            self.push_layer(&mut page, &path, written);
            if page.lines.len() == before {
                page.push(&path, Shown::Json(json!({})), "default".to_owned());
            }
        }
        page
    }

    /// The settings outside of policies.
    pub(super) fn show_host(&self) -> Listing {
        let mut page = Listing { notes: Vec::new(), lines: Vec::new() };
        self.push_host(&mut page);
        page
    }

    fn push_host(&self, page: &mut Listing) {
        let file = self.file_name();
        page.push_setting(&["node", "id"], &file, &self.node.id, optional);
        page.push_setting(&["node", "zone"], &file, &self.node.zone, optional);
        page.push_setting(&["node", "namespace"], &file, &self.node.namespace, optional);
        let path = |path: &Option<std::path::PathBuf>| {
            path.as_ref().map_or(Shown::Nothing, |path| Shown::Text(path.display().to_string()))
        };
        page.push_setting(&["socket", "path"], &file, &self.socket.path, path);
        page.push_setting(&["socket", "mode"], &file, &self.socket.mode, ScalarSetting::shown);
        page.push_setting(&["socket", "owner"], &file, &self.socket.owner, optional);
        page.push_setting(&["socket", "operators"], &file, &self.socket.operators, optional);
        let trust = &self.socket.trust_other_containers;
        page.push_setting(&["socket", "trust_other_containers"], &file, trust, ScalarSetting::shown);
        page.push_setting(&["http", "socket"], &file, &self.http.socket, ScalarSetting::shown);
        page.push_setting(&["http", "listen"], &file, &self.http.listen, ScalarSetting::shown);
        page.push_setting(&["http", "token_file"], &file, &self.http.token_file, path);
        page.push_setting(&["http", "allowed_hosts"], &file, &self.http.allowed_hosts, |names| {
            Shown::List(names.clone())
        });
        let proxies = &self.proxies;
        page.push_setting(&["proxies", "agent_check", "listen"], &file, &proxies.agent_check, ScalarSetting::shown);
        page.push_setting(&["proxies", "haproxy", "stats"], &file, &proxies.haproxy_stats, ScalarSetting::shown);
        page.push_setting(&["proxies", "nginx", "log"], &file, &proxies.nginx_log, |path| {
            path.as_ref().map_or(Shown::Plain("off".to_owned()), |path| Shown::Text(path.display().to_string()))
        });
        let gossip = &self.gossip;
        if self.gossips() {
            page.push_setting(&["gossip", "listen"], &file, &gossip.listen, ScalarSetting::shown);
            page.push_setting(&["gossip", "advertise"], &file, &gossip.advertise, optional);
            page.push_setting(&["gossip", "seeds"], &file, &gossip.seeds, Setting::shown);
            page.push_setting(&["gossip", "cluster"], &file, &gossip.cluster, ScalarSetting::shown);
            page.push_setting(&["gossip", "interval"], &file, &gossip.interval, ScalarSetting::shown);
            page.push_setting(&["gossip", "keyring"], &file, &gossip.keyring, path);
        } else {
            page.push_setting(&["gossip"], &file, &gossip.on, |_off| Shown::Plain("off".to_owned()));
        }
        if let Some(FleetSettings { pool, gossip }) = &self.fleet {
            page.push_setting(&["fleet", "pool"], &file, pool, ScalarSetting::shown);
            page.push_setting(&["fleet", "listen"], &file, &gossip.listen, ScalarSetting::shown);
            page.push_setting(&["fleet", "advertise"], &file, &gossip.advertise, optional);
            page.push_setting(&["fleet", "seeds"], &file, &gossip.seeds, Setting::shown);
            page.push_setting(&["fleet", "keyring"], &file, &gossip.keyring, path);
        }
        let cluster = &self.cluster;
        page.push_setting(&["cluster", "authority"], &file, &cluster.authority, ScalarSetting::shown);
        page.push_setting(&["cluster", "sustained"], &file, &cluster.sustained, ScalarSetting::shown);
        page.push_setting(&["cluster", "recovery_timeout"], &file, &cluster.recovery_timeout, ScalarSetting::shown);
        page.push_setting(&["drills"], &file, &self.drills, ScalarSetting::shown);
        page.push_setting(&["unknown_services"], &file, &self.unknown_services, ScalarSetting::shown);
    }

    fn push_layer(&self, page: &mut Listing, above: &[&str], layer: &Layer) {
        for Row { path, shown, origin } in layer.rows() {
            let path: Vec<String> = above.iter().map(|&step| step.to_owned()).chain(path).collect();
            let line = |path, shown| ListingLine {
                layer: self.layer_name(origin),
                origin,
                ..ListingLine::new(path, shown, self.source(origin))
            };
            // The settings of a fallback and of a health check are lines of their own.
            if let Shown::Json(serde_json::Value::Object(settings)) = shown {
                for (key, value) in settings {
                    let path = path.iter().cloned().chain([key]).collect();
                    page.lines.push(line(path, Shown::Json(value)));
                }
            } else {
                page.lines.push(line(path, shown));
            }
        }
    }

    fn source(&self, origin: Option<Origin>) -> String {
        match origin {
            None => Source::Default.described(&self.file_name()),
            Some(Origin { layer: TUNED_LAYER, .. }) => "tune".to_owned(),
            Some(Origin { position, .. }) => Source::File(position).described(&self.file_name()),
        }
    }

    fn layer_name(&self, origin: Option<Origin>) -> Option<String> {
        let number = usize::try_from(origin?.layer).ok()?;
        self.services.layers().get(number).map(|entry| entry.name.clone())
    }

    fn file_name(&self) -> String {
        Path::new(&self.file).file_name().map_or_else(|| self.file.clone(), |name| name.to_string_lossy().into_owned())
    }
}

impl Listing {
    /// As JSON: `{"circuit_breaker": {"recovery_timeout": {"value": "30s", "source": "default", "layer": null}}}`.
    /// The source of an implied value is `default` too, because readers use it to tell which keys are written.
    pub fn json(&self) -> serde_json::Value {
        let mut page = json!({});
        for line in &self.lines {
            let mut at = &mut page;
            for step in &line.path {
                at = &mut at[step.as_str()];
            }
            *at = json!({"value": line.shown.json(), "source": line.source, "layer": line.layer});
            if let Some(cause) = &line.implied_by {
                at["implied_by"] = json!(cause);
            }
            if !line.notes.is_empty() {
                at["notes"] = json!(line.notes);
            }
        }
        page
    }

    /// Returns the differences as `key: before -> now`, in file order. Secrets are redacted.
    pub fn changes_since(&self, before: &Self) -> Vec<String> {
        let key = |line: &ListingLine| line.path.join(".");
        let value = |line: Option<&&ListingLine>| line.map(|line| line.shown.json()).unwrap_or_default();
        let shown = |line: Option<&&ListingLine>| match line.and_then(|line| line.redacted()).unwrap_or(value(line)) {
            serde_json::Value::Null => "not set".to_owned(),
            value => value.to_string(),
        };
        let old: BTreeMap<String, &ListingLine> = before.lines.iter().map(|line| (key(line), line)).collect();
        let new: BTreeMap<String, &ListingLine> = self.lines.iter().map(|line| (key(line), line)).collect();
        let is_other = |key: &&String| value(old.get(*key)) != value(new.get(*key));
        let gone = before.lines.iter().map(key).filter(|key| !new.contains_key(key));
        let changed: Vec<String> = self.lines.iter().map(key).chain(gone).collect();
        let describe = |key: &String| match (shown(old.get(key)), shown(new.get(key))) {
            (before, now) if before == now => format!("{key}: changed"),
            (before, now) => format!("{key}: {before} -> {now}"),
        };
        changed.iter().filter(is_other).map(describe).collect()
    }

    /// Makes comments of these settings where they have their defaults.
    fn only_list(&mut self, settings: &[[&str; 3]]) {
        for line in &mut self.lines {
            line.is_comment = line.layer.is_none() && settings.iter().any(|path| line.path == *path);
        }
    }

    fn push(&mut self, path: &[&str], shown: Shown, source: String) {
        let path = path.iter().map(|&step| step.to_owned()).collect();
        self.lines.push(ListingLine::new(path, shown, source));
    }

    fn push_setting<T>(&mut self, path: &[&str], file: &str, setting: &Sourced<T>, shown: impl Fn(&T) -> Shown) {
        self.push(path, shown(&setting.value), setting.source.described(file));
    }
}

impl Shown {
    fn json(&self) -> serde_json::Value {
        match self {
            Self::Nothing => serde_json::Value::Null,
            Self::Number(number) => json!(number),
            Self::Flag(flag) => json!(flag),
            Self::Plain(text) | Self::Text(text) => json!(text),
            Self::List(texts) => json!(texts),
            Self::Json(value) => value.clone(),
        }
    }
}

/// Returns the values of a JSON listing that are not defaults. A default must stay unwritten, because writing a key can
/// change the defaults of others.
fn written(shown: &serde_json::Value) -> Option<serde_json::Value> {
    if let Some(source) = shown["source"].as_str() {
        return (source != Source::Default.described("")).then(|| shown["value"].clone());
    }
    let entries = shown.as_object()?.iter().filter_map(|(key, below)| Some((key.clone(), written(below)?)));
    Some(entries.collect::<serde_json::Map<_, _>>()).filter(|entries| !entries.is_empty()).map(Into::into)
}

/// Settings whose default follows others, or is checked against them: the window's size, `recovery_timeout`, `timeout`.
const FOLLOWING: &[[&str; 3]] = &[
    ["circuit_breaker", "sliding_window", "buckets"],
    ["circuit_breaker", "sliding_window", "minimum_throughput"],
    LEASE,
    ["circuit_breaker", "backoff", "max"],
];

/// An explicit lease shorter than `timeout` would be rejected.
const LEASE: [&str; 3] = ["circuit_breaker", "half_open", "permit_lease"];

fn optional<T: ScalarSetting>(value: &Option<T>) -> Shown {
    value.as_ref().map_or(Shown::Nothing, ScalarSetting::shown)
}
