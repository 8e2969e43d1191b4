//! The names on which one request has had a success, and the bounds on the calls that follow.

use std::time::Duration;

use tokio::time::Instant;

use crate::fast_path::owner::WeakClient;

#[derive(Debug, Default)]
pub(super) struct Successes(Vec<Record>);

#[derive(Debug)]
struct Record {
    client: WeakClient,
    name: Box<str>,
    first: Instant,
    latest: Instant,
    /// The calls since the first success, if the name is that of a service.
    calls: u32,
}

/// A request's latest success on the longest prefix of a call's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) levels: u8,
    pub(crate) at: Instant,
}

impl Successes {
    pub(super) fn record(&mut self, now: Instant, client: &WeakClient, path: &str) {
        for name in prefixes(path) {
            if let Some(record) = self.find(client, name) {
                record.latest = now;
            } else if self.0.len() < NAMES_MAX {
                self.0.push(Record { client: client.clone(), name: name.into(), first: now, latest: now, calls: 0 });
            }
        }
    }

    pub(super) fn count_call(&mut self, client: &WeakClient, path: &str) {
        if let Some(service) = self.service(client, path) {
            service.calls = service.calls.saturating_add(1);
        }
    }

    pub(super) fn is_within_bounds(&mut self, now: Instant, client: &WeakClient, path: &str) -> bool {
        self.service(client, path).is_some_and(|service| service.calls <= CALLS_MAX && service.is_in_time(now))
    }

    pub(super) fn progress(&mut self, now: Instant, client: &WeakClient, path: &str) -> Option<Progress> {
        // A call may have waited since it began.
        self.service(client, path).filter(|service| service.is_in_time(now))?;
        let recorded = |(name, levels)| Some(Progress { levels, at: self.find(client, name)?.latest });
        prefixes(path).zip(1..).map_while(recorded).last()
    }

    fn service(&mut self, client: &WeakClient, path: &str) -> Option<&mut Record> {
        self.find(client, prefixes(path).next()?)
    }

    fn find(&mut self, client: &WeakClient, name: &str) -> Option<&mut Record> {
        self.0.iter_mut().find(|record| &*record.name == name && record.client.is_same(client))
    }
}

impl Record {
    fn is_in_time(&self, now: Instant) -> bool {
        now - self.first <= TIME_MAX
    }
}

/// Returns a name's ancestors from the top, and then the name.
fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]).take(LEVELS_MAX)
}

const LEVELS_MAX: usize = 4;
const NAMES_MAX: usize = 256;

/// These bounds keep a long request from evading a service's limit.
const CALLS_MAX: u32 = 50;
const TIME_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_that_of_the_longest_prefix_until_the_time_is_up() {
        let (mut successes, client, first) = (Successes::default(), &WeakClient::default(), Instant::now());
        let last = first + TIME_MAX;
        successes.record(first, client, "a/b/c");
        successes.record(last, client, "a/d");
        let found = ["a/b/c/d", "a/b/e", "a/bc", "ab"]
            .map(|path| successes.progress(last, client, path).map(|of| (of.levels, of.at)));
        assert_eq!(found, [Some((3, first)), Some((2, first)), Some((1, last)), None]);
        let late = last + Duration::from_millis(1);
        assert!(successes.progress(late, client, "a/d").is_none() && !successes.is_within_bounds(late, client, "a/d"));
    }

    #[test]
    fn further_names_are_ignored() {
        let (mut successes, client, now) = (Successes::default(), &WeakClient::default(), Instant::now());
        (1..=300).for_each(|name| successes.record(now, client, &name.to_string()));
        assert_eq!(["256", "257"].map(|path| successes.is_within_bounds(now, client, path)), [true, false]);
    }
}
