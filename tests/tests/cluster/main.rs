//! Several agents on loopback, with and without keys: shared knowledge, crashes, foreign datagrams and recovery.

mod checks;
mod crash;
mod dashboard;
mod drills;
mod gossip_death;
mod history;
mod keys;
mod membership;
mod orders;
mod outage;
mod recording;
mod recovery;
mod upgrade;
mod warnings;
