//! Converts the resilience4j settings of a Spring application to policies.
//!
//! `properties` reads the files, `environment` applies profiles and placeholders, and `instances` follows resilience4j's
//! inheritance. `convert` maps the keys and `values` their units. The agent's own loader checks the result, and every
//! setting that is not in it gets a note.

mod convert;
mod environment;
mod instances;
mod notes;
mod properties;
mod values;

use std::fmt::Write;

use breaker_client::text::visible_json;
use serde::Serialize;

use self::convert::PolicyKey;
use self::environment::Resolved;
use self::instances::Instances;
pub use self::notes::Note;
use self::notes::Notes;
use super::{Config, ConfigError, ConfigErrors};
use crate::core::name::{Namespace, ServiceName};

/// The result of an import.
#[derive(Debug, Serialize)]
pub struct Imported {
    /// A valid configuration file.
    pub config: String,
    /// The application's `breakerd.namespace`. Without one, the configuration applies in all namespaces.
    pub namespace: Option<String>,
    pub not_imported: Vec<Note>,
    /// Settings that were imported, but do not mean exactly the same.
    pub differences: Vec<Note>,
}

/// What to import.
#[derive(Debug, Default)]
pub struct Selection {
    /// Replaces `spring.profiles.active`, unless it is empty.
    pub profiles: Vec<String>,
    /// Whether to convert time limiters and bulkheads. A policy applies them to more calls, and may then reject healthy ones.
    pub has_limits: bool,
}

/// Imports files, given by name and content. Later ones take precedence.
///
/// # Errors
/// If a file cannot be parsed, or none has a setting of resilience4j.
pub fn import(files: &[(String, Vec<u8>)], selection: &Selection) -> Result<Imported, ConfigErrors> {
    let error = |text| ConfigErrors::only("", ConfigError { position: None, text });
    let mut documents = Vec::new();
    for (file, bytes) in files {
        super::fits(bytes.len(), file)?;
        documents.extend(properties::read(file, bytes).map_err(|error| ConfigErrors::only(file, error))?);
    }
    if !documents.iter().flatten().any(properties::Property::is_resilience4j) {
        return Err(error("found no key that starts with resilience4j".to_owned()));
    }
    let mut notes = Notes::default();
    let Resolved { properties, namespace } = environment::resolve(&documents, &selection.profiles, &mut notes);
    // A value that comes from the application's environment is unknown here. Plain names apply to it too.
    let written = namespace.ok().filter(|text| !text.is_empty());
    let namespace = written.map(|text| Namespace::parse(&text)).transpose();
    let namespace = namespace.map_err(|fault| error(format!("breakerd.namespace: {fault}")))?;
    let full_name =
        |name: &str| namespace.as_ref().map_or_else(|| name.to_owned(), |namespace| namespace.qualify(name));
    let instances = Instances::of(&properties, selection.has_limits);
    let names = instances.names();
    if names.len() > INSTANCES_MAX {
        return Err(error(format!("expected at most {INSTANCES_MAX} instances, got {}", names.len())));
    }

    let mut inherited = convert::defaults(&instances, &mut notes);
    // In a namespace, a pattern keeps the defaults from other applications.
    let (defaults, pattern) = match namespace {
        None => (section("", "defaults:", 1, &mut inherited, &mut notes), String::new()),
        Some(_) => (
            String::new(),
            section("services:\n", &format!("  {}:", quoted(&full_name("*"))), 2, &mut inherited, &mut notes),
        ),
    };
    let mut services = std::collections::BTreeMap::new();
    for (name, first) in names {
        let Some(service) = ServiceName::fitted(&name.text).filter(|service| !services.contains_key(service)) else {
            notes.omit(first, "this name is not valid, or gives the same service as another");
            continue;
        };
        if service.as_str() != name.text {
            notes.differs(first, &format!("the service is named {service}"));
        }
        let mut keys = convert::service(&instances, name, &inherited, &mut notes);
        let heading = format!("  {}:", quoted(&full_name(service.as_str())));
        services
            .insert(service, section(&format!("{defaults}services:\n{pattern}"), &heading, 2, &mut keys, &mut notes));
    }
    let services: String = [pattern].into_iter().chain(services.into_values()).collect();
    let config = [HEADER, &defaults, if services.is_empty() { "" } else { "services:\n" }, &services].concat();
    Config::load(&config, "the imported configuration")?;
    let (not_imported, differences) =
        notes.finish(&properties, |property| convert::why_unused(property, selection.has_limits));
    let namespace = namespace.map(|namespace| namespace.as_str().to_owned());
    Ok(Imported { config, namespace, not_imported, differences })
}

/// Writes one policy that follows the text `above`. It removes the keys that the loader rejects, and notes why.
fn section(above: &str, heading: &str, depth: usize, keys: &mut Vec<PolicyKey<'_>>, notes: &mut Notes) -> String {
    while !keys.is_empty() {
        let indent = "  ".repeat(depth);
        let mut text = format!("{heading}\n{indent}circuit_breaker:\n");
        let (mut lines, mut open) = (Vec::new(), "");
        for key in keys.iter() {
            let (group, name) = key.path.split_once('.').unwrap_or(("", key.path));
            if std::mem::replace(&mut open, group) != group && !group.is_empty() {
                writeln!(text, "{indent}  {group}:").ok();
            }
            writeln!(text, "{indent}  {}{name}: {}", if group.is_empty() { "" } else { "  " }, key.value).ok();
            lines.push(above.lines().count() + text.lines().count());
        }
        let Err(errors) = Config::load(&format!("{above}{text}"), "") else { return text };
        let rejected = errors
            .faults()
            .iter()
            .find_map(|error| Some((lines.binary_search(&(error.position?.line as usize)).ok()?, error)));
        let Some((index, error)) = rejected else { return text };
        if let Some(source) = keys.remove(index).source {
            notes.omit(source, &error.text);
        }
    }
    String::new()
}

/// Quotes a user's text for YAML.
fn quoted(text: &str) -> String {
    visible_json(&serde_json::Value::from(text).to_string()).to_string()
}

const HEADER: &str = "# Imported from resilience4j, including its defaults for the keys that were not set.
# The cluster's decisions and the recovery ramp stay on. After a cluster trip,
# cluster.recovery_timeout applies instead of recovery_timeout.
";

/// As many full policies as fit in a configuration file, with a margin.
const INSTANCES_MAX: usize = 1_000;

#[cfg(test)]
mod tests;
