//! Merges documents as Spring does: selects them by profile, lets later ones win, and resolves placeholders.

use std::collections::{BTreeMap, BTreeSet};

use super::notes::Notes;
use super::properties::{Property, elements, uniform_name};
use super::values::items;

type Environment<'a> = BTreeMap<String, &'a Property>;

/// The settings that are in effect.
pub(super) struct Resolved {
    /// Those of resilience4j, the strongest last.
    pub(super) properties: Vec<Property>,
    /// The value of `breakerd.namespace`, or why it is unknown. It is empty if the files do not set it.
    pub(super) namespace: Result<String, String>,
}

pub(super) fn resolve(documents: &[Vec<Property>], profiles: &[String], notes: &mut Notes) -> Resolved {
    let is_condition = |property: &&Property| CONDITIONS.contains(&property.name().as_str());
    let unconditional = documents.iter().filter(|document| !document.iter().any(|property| is_condition(&property)));
    let active = active_profiles(&index(unconditional.flatten()), profiles);
    let mut applied = Vec::new();
    for document in documents {
        match document.iter().filter(is_condition).find(|condition| !holds(&condition.value, &active)) {
            None => applied.extend(document),
            Some(condition) if document.iter().any(Property::is_resilience4j) => {
                notes.omit(
                    condition,
                    &format!("this document applies only to {}; select it with --profile", condition.value),
                );
            }
            Some(_) => {}
        }
    }
    let environment = index(applied.iter().copied());
    let mut resolved = Vec::new();
    for property in applied {
        let name = property.name();
        if name == "spring.config.import" {
            notes.omit(property, "imports are not followed; pass those files too");
        } else if property.is_resilience4j() {
            // An overridden property still gives its spelling of the instance's name.
            let (winner, mut expansion) = (environment[&name], Expansion::new(&environment));
            match expansion.expand(&winner.value) {
                Ok(value) => {
                    resolved.push(Property { value, origin: winner.origin.clone(), path: property.path.clone() });
                }
                Err(reason) => notes.omit(winner, &reason),
            }
            if let Some(placeholder) = expansion.defaulted {
                notes.differs(winner, &format!("this uses the default of ${{{placeholder}}}"));
            }
        }
    }
    Resolved { properties: resolved, namespace: Expansion::new(&environment).expand("${breakerd.namespace:}") }
}

fn index<'a>(properties: impl Iterator<Item = &'a Property>) -> Environment<'a> {
    properties.map(|property| (property.name(), property)).collect()
}

fn active_profiles(environment: &Environment<'_>, selected: &[String]) -> BTreeSet<String> {
    let listed = |key: &str| -> Vec<String> {
        let list = Expansion::new(environment).expand(&format!("${{spring.profiles.{key}}}")).unwrap_or_default();
        items(&list).map(str::to_owned).collect()
    };
    let mut pending =
        [if selected.is_empty() { listed("active") } else { selected.to_vec() }, listed("include")].concat();
    if pending.is_empty() {
        pending = listed("default:default");
    }
    let mut active = BTreeSet::new();
    while let Some(profile) = pending.pop() {
        if active.insert(profile.clone()) {
            pending.extend(listed(&format!("group.{profile}")));
        }
    }
    active
}

/// Evaluates a profile expression, such as `prod & !(eu | us)`.
fn holds(expression: &str, active: &BTreeSet<String>) -> bool {
    // Whether an earlier alternative holds, whether this one does so far, and whether the next operand is negated.
    const START: (bool, bool, bool) = (false, true, false);
    const OPERATORS: [char; 6] = ['(', ')', '!', '&', '|', ','];
    let with = |(any, all, is_negated): (bool, bool, bool), operand: bool| (any, all && operand != is_negated, false);
    let (mut level, mut outer) = (START, Vec::new());
    for part in expression.split_inclusive(OPERATORS) {
        let profile = part.trim_end_matches(OPERATORS).trim();
        if !profile.is_empty() {
            level = with(level, active.contains(profile));
        }
        match part.chars().last() {
            Some('(') => outer.push(std::mem::replace(&mut level, START)),
            Some(')') => level = with(outer.pop().unwrap_or(START), level.0 || level.1),
            Some('!') => level.2 = !level.2,
            Some('|' | ',') => level = (level.0 || level.1, true, false),
            _ => {}
        }
    }
    level.0 || level.1
}

/// Replaces `${KEY}` and `${KEY:DEFAULT}` in one value. This process's variables are not the application's, so they are not read.
struct Expansion<'a> {
    environment: &'a Environment<'a>,
    placeholders: usize,
    /// A placeholder that the files do not define.
    defaulted: Option<String>,
}

impl<'a> Expansion<'a> {
    fn new(environment: &'a Environment<'a>) -> Self {
        Self { environment, placeholders: 0, defaulted: None }
    }

    fn expand(&mut self, mut text: &str) -> Result<String, String> {
        let mut expanded = String::new();
        loop {
            if self.placeholders > PLACEHOLDERS_MAX || expanded.len() + text.len() > VALUE_MAX {
                return Err("the value is too long, or its placeholders are circular".to_owned());
            }
            let Some((before, rest)) = text.split_once("${") else { return Ok(expanded + text) };
            let mut depth = 1;
            let end = rest.find(|c| {
                depth += i32::from(c == '{') - i32::from(c == '}');
                depth == 0
            });
            let (inner, after) = rest.split_at(end.ok_or("a placeholder is not closed")?);
            let (key, default) = inner.split_once(':').map_or((inner, None), |(key, default)| (key, Some(default)));
            let value = self.environment.get(&uniform_name(&elements(key))).map(|property| property.value.as_str());
            if value.is_none() {
                self.defaulted = Some(key.to_owned());
            }
            let value = value.or(default).ok_or_else(|| format!("the files do not define ${{{key}}}"))?;
            self.placeholders += 1;
            expanded.extend([before, self.expand(value)?.trim()]);
            text = &after[1..];
        }
    }
}

/// The keys that make a document conditional. A cloud platform is selected like a profile.
const CONDITIONS: [&str; 3] =
    ["spring.config.activate.onprofile", "spring.config.activate.oncloudplatform", "spring.profiles"];

const PLACEHOLDERS_MAX: usize = 32;

/// Room for the longest list of classes that a policy accepts.
const VALUE_MAX: usize = 16 << 10;
