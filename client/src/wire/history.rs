//! What has happened to the services of a host, to be read afterwards. It came with version 8 of the protocol.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::Event;

/// The position of an event in an agent's history. Written `LIFE-NUMBER`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId {
    /// The agent's incarnation when it started.
    pub life: u64,
    /// The event's number since that start, from 1.
    pub number: u64,
}

/// Something that has happened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PastEvent {
    /// Its id.
    pub id: EventId,
    /// Milliseconds since then.
    pub ago_ms: u64,
    /// What it was.
    pub event: Event,
}

/// A page of what has happened, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EventsPage {
    /// The events.
    pub events: Vec<PastEvent>,
    /// Events that were asked for and are no longer kept.
    pub missed: u64,
    /// The last event examined: the cursor for the next page.
    pub upto: EventId,
    /// Whether there are more to read at once.
    pub more: bool,
}

impl PastEvent {
    /// When it happened, if the clock shows `now`.
    #[must_use]
    pub fn at(&self, now: SystemTime) -> SystemTime {
        now.checked_sub(Duration::from_millis(self.ago_ms)).unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.life, self.number)
    }
}

impl FromStr for EventId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('-').and_then(|(life, number)| Some((life.parse().ok()?, number.parse().ok()?)));
        let (life, number) = parts.ok_or_else(|| format!("{text:?} is no event's id, such as 1766491200000-17"))?;
        Ok(Self { life, number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_written() {
        let id = EventId { life: 7, number: u64::MAX };
        assert_eq!(id.to_string().parse(), Ok(id));
        for wrong in ["", "7", "7-", "-7", "7-x", "7-1-2"] {
            assert!(wrong.parse::<EventId>().is_err(), "{wrong}");
        }
    }
}
