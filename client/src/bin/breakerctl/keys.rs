//! `breakerctl keys`: the keys that gossip is sealed with, seen and changed for all hosts from one.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use breaker_client::Client;
use breaker_client::documents::{ChangedKeysDocument, unsaved};
use breaker_client::encoding::decode;
use breaker_client::wire::{KeyChange, KeyText, KeysPage};
use tokio::time::{Instant, sleep};

use super::args::Keys;
use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::Screen;
use super::table::{Column, Table};

impl Keys {
    fn change(&self) -> Result<Option<(KeyChange, bool)>, CliError> {
        Ok(Some(match self {
            Self::List => return Ok(None),
            Self::Install { file } => (KeyChange::Install { keyring: KeyText(read(file)?) }, false),
            Self::Use { id, force } => (KeyChange::Use { id: id.clone() }, *force),
            Self::Remove { id, force } => (KeyChange::Remove { id: id.clone() }, *force),
        }))
    }

    /// Whether all hosts have followed. `given` are the ids of the keys that were installed.
    fn is_done(&self, page: &KeysPage, given: &[u32]) -> bool {
        let number = |id: &str| u32::from_str_radix(id, 16).ok();
        let is = |id: &str, text: &str| number(id) == number(text);
        let is_given = |id: &str| number(id).is_some_and(|id| given.contains(&id));
        match self {
            Self::List => true,
            Self::Install { .. } => page.keys.iter().all(|key| key.missing.is_empty() || !is_given(&key.id)),
            Self::Use { id, .. } => page.keys.iter().any(|key| is(&key.id, id) && key.sealed_by == page.hosts),
            Self::Remove { id, .. } => page.keys.iter().all(|key| !is(&key.id, id)),
        }
    }
}

/// Lists or changes the keys, and waits a while for all hosts to follow.
pub(crate) async fn keys(client: &Client, keys: &Keys, output: &Output) -> Result<Exit, CliError> {
    let change = keys.change()?;
    let given = match &change {
        Some((KeyChange::Install { keyring }, _)) => ids(&keyring.0),
        _ => Vec::new(),
    };
    let mut page = match change {
        None => client.keys().await?,
        Some((change, force)) => client.change_keys(change, force).await?,
    };
    let until = Instant::now() + FOLLOWED_WITHIN;
    while !keys.is_done(&page, &given) && Instant::now() < until {
        sleep(LOOKED_EVERY).await;
        page = client.keys().await?;
    }
    let notices = client.queries().notices_after_command().await;
    let document = ChangedKeysDocument { page: &page, unsaved: unsaved(&notices) };
    output.answer(|screen| table(&page, screen), &document)?;
    if let Some(why) = document.unsaved {
        output.note(&format!("warning: {why}"));
    }
    if !keys.is_done(&page, &given) {
        output.note("not all hosts have applied the change yet: check with `breakerctl keys list`");
    }
    Ok(Exit::Ok)
}

fn table(page: &KeysPage, screen: Screen) -> String {
    let columns = vec![Column::left("KEY", 8), Column::whole("INSTALLED"), Column::whole("PRIMARY")];
    let mut table = Table::new(columns, "MISSING ON");
    for key in &page.keys {
        let of_all = |hosts: u64| format!("{hosts} of {}", page.hosts);
        let missing = if key.missing.is_empty() { "-".to_owned() } else { key.missing.join(", ") };
        table.push(vec![
            key.id.as_str().into(),
            of_all(key.held_by).into(),
            of_all(key.sealed_by).into(),
            missing.into(),
        ]);
    }
    table.render(screen)
}

/// The first word of each line, where it is a number.
fn ids(keyring: &str) -> Vec<u32> {
    let words = keyring.lines().filter_map(|line| line.split_whitespace().next());
    words.filter_map(|word| u32::from_str_radix(word, 16).ok()).collect()
}

fn read(file: &Path) -> Result<String, CliError> {
    let input: io::Result<Box<dyn Read>> = if file == Path::new("-") {
        Ok(Box::new(io::stdin()))
    } else {
        File::open(file).map(|file| Box::new(file) as Box<dyn Read>)
    };
    let mut bytes = Vec::new();
    // The agent says what is wrong with one that is too long.
    let read = input.and_then(|input| input.take(BYTES_MAX).read_to_end(&mut bytes));
    let text = read.and_then(|_| Ok(decode(&bytes)?.into_owned()));
    text.map_err(|error| CliError::new(Exit::Other, format!("cannot read {}: {error}", file.display())))
}

/// How long to wait for all hosts: a change reaches each within a second or two.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(10);

const LOOKED_EVERY: Duration = Duration::from_millis(100);

/// A little more than an agent takes, even in UTF-16.
const BYTES_MAX: u64 = 40_000;
