//! Removes ended overrides from the file of format 1 that is kept for a rollback, which would otherwise restore them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::first_format::{HEAD, read_as};
use super::replace::{PRIVATE, replace};
use super::saved::{Saved, SavedOverride, SavedState};
use crate::core::fnv::Fnv;

pub(super) struct RollbackFile {
    path: PathBuf,
    /// The file's overrides, each with its end in milliseconds since 1970.
    overrides: BTreeMap<String, (SavedState, u64)>,
    /// Those of them that the current state has too.
    current: BTreeSet<String>,
}

/// The file's document, with the services as `S`.
#[derive(Deserialize)]
struct Document<S> {
    at_ms: u64,
    services: Vec<S>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize)]
struct ServiceOverride {
    name: String,
    held: Option<SavedOverride>,
}

/// A service as text, which takes a tenth of the memory of a `Value`.
#[derive(Deserialize)]
#[serde(from = "Value")]
struct ServiceText(String);

impl From<Value> for ServiceText {
    fn from(service: Value) -> Self {
        Self(service.to_string())
    }
}

impl RollbackFile {
    /// Reads the overrides of `file`, which is or will be at `path`.
    pub(super) fn read(file: File, path: PathBuf) -> io::Result<Self> {
        let Document::<ServiceOverride> { at_ms, services, .. } = read_as(file)?;
        let overrides =
            services.into_iter().filter_map(|service| Some((service.name, with_end(&service.held?, at_ms))));
        Ok(Self { path, overrides: overrides.collect(), current: BTreeSet::new() })
    }

    /// Takes note of a page of a save. `is_first` says that it begins a complete one.
    pub(super) fn follow(&mut self, page: &Saved, is_first: bool) {
        self.current.retain(|name| !is_first && !page.removed.iter().any(|removed| removed.for_peers() == *name));
        for service in &page.services {
            let Some((state, end_ms)) = self.overrides.get(&service.name) else { continue };
            let current = service.held.as_ref().map(|held| with_end(held, page.at_ms));
            if current.is_some_and(|current| current.0 == *state && current.1 >= end_ms.saturating_sub(TOLERANCE_MS)) {
                self.current.insert(service.name.clone());
            } else {
                self.current.remove(&service.name);
            }
        }
    }

    /// Rewrites the file if one of its overrides has been ended or shortened.
    pub(super) fn update(&mut self, at_ms: u64) {
        self.overrides.retain(|_, (_, end_ms)| *end_ms > at_ms);
        let ended = self.overrides.extract_if(.., |name, _| !self.current.contains(name));
        let ended: BTreeSet<String> = ended.map(|(name, _)| name).collect();
        if !ended.is_empty()
            && let Err(error) = self.remove(&ended)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %self.path.display(), %error, "cannot remove ended overrides; a rollback would restore them");
        }
    }

    fn remove(&self, ended: &BTreeSet<String>) -> io::Result<()> {
        let is_ended = |name: &Value| name.as_str().is_some_and(|name| ended.contains(name));
        let Document::<ServiceText> { at_ms, services, mut rest } = read_as(File::open(&self.path)?)?;
        let edit = |ServiceText(text)| {
            let mut service: Map<String, Value> = serde_json::from_str(&text)?;
            if service.get("name").is_some_and(is_ended) {
                service.retain(|key, _| key != "held" && key != "reason");
            }
            serde_json::to_string(&service)
        };
        let services = services.into_iter().map(edit).collect::<Result<Vec<_>, _>>()?.join(",");
        if let Some(Value::Array(overrides)) = rest.get_mut("orders") {
            overrides.retain(|entry| !is_ended(&entry["service"]));
        }
        rest.insert("at_ms".to_owned(), at_ms.into());
        let document = format!("{{\"services\":[{services}],{}", &Value::Object(rest).to_string()[1..]);
        replace(&self.path, &format!("{HEAD}{:016x}\n{document}\n", Fnv::of(document.as_bytes()).value()), PRIVATE)
    }
}

fn with_end(saved: &SavedOverride, at_ms: u64) -> (SavedState, u64) {
    (saved.state, saved.left_ms.map_or(u64::MAX, |left_ms| at_ms.saturating_add(left_ms)))
}

/// Restarts and corrections of the clock move the end of an unchanged override by less than this.
const TOLERANCE_MS: u64 = 60_000;
