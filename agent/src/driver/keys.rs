//! Connects `core/src/keys` and the keyring to operators' changes, made here or on a peer.
//!
//! A change is used and published only after the attempt to save it, so a peer that lists a key also has it after a
//! restart.

use std::collections::BTreeSet;
use std::sync::Arc;

use breaker_client::wire::{Failure, FailureCode, KeyChange, KeyStatus, KeysPage, Response};

use super::convert::answers;
use super::{Asker, Driver};
use crate::core::digest::Liveness;
use crate::core::keys::{HeldKeys, Holder, Rotation};
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::mail::PublishedKeys;
use crate::seal::keyring::{KeyId, Keyring, KeyringStatus, Ring};

/// This host's keyring, and the keys that peers report.
#[derive(Debug)]
pub(super) struct Keys {
    ring: Arc<Ring>,
    /// The ring of the save in progress.
    saving: Arc<Ring>,
    /// The ring that gossip uses.
    released: Arc<Ring>,
    pub(super) rotation: Rotation,
}

impl Keys {
    pub(super) fn of(ring: Ring) -> Self {
        let ring = Arc::new(ring);
        Self { saving: Arc::clone(&ring), released: Arc::clone(&ring), ring, rotation: Rotation::default() }
    }

    pub(super) fn ids(&self) -> Vec<u32> {
        self.ring.keyring().keys().map(|key| key.id().0).collect()
    }

    /// The keys to publish.
    pub(super) fn published(
        &mut self,
        now: MonoTime,
        me: &HostId,
        live: &[HostId],
        peers: &[MemberView],
    ) -> PublishedKeys {
        let (retiring, passes_on) = (self.rotation.retiring(peers), self.rotation.relays(now, me, live));
        PublishedKeys { ring: Arc::clone(&self.released), retiring, passes_on }
    }

    /// Returns the ring to save.
    pub(super) fn begin_save(&mut self) -> Arc<Ring> {
        self.saving = Arc::clone(&self.ring);
        Arc::clone(&self.ring)
    }

    /// Releases the ring whose save has ended. Returns whether it is a new one.
    pub(super) fn finish_save(&mut self) -> bool {
        std::mem::replace(&mut self.released, Arc::clone(&self.saving)) != self.saving
    }

    /// Releases the ring on an agent that saves nothing.
    pub(super) fn release_latest(&mut self) {
        self.released = Arc::clone(&self.ring);
    }

    /// Which keys this host and its live peers have.
    fn page(&self, peers: &[MemberView]) -> KeysPage {
        let live: Vec<Holder<'_>> =
            self.rotation.holders(peers).filter(|holder| holder.liveness == Liveness::Live).collect();
        let own = self.ring.status(false).held();
        let hosts: Vec<&HeldKeys> = live.iter().filter_map(|holder| holder.keys).chain([&own]).collect();
        let ids: BTreeSet<KeyId> = hosts.iter().flat_map(|keys| &keys.held).copied().collect();
        let status = |id: KeyId| KeyStatus {
            id: id.to_string(),
            held_by: hosts.iter().filter(|keys| keys.held.contains(&id)).count() as u64,
            sealed_by: hosts.iter().filter(|keys| keys.seals == id).count() as u64,
            missing: named(live.iter().filter(|holder| !holder.keeps(id))),
        };
        KeysPage { hosts: live.len() as u64 + 1, keys: ids.into_iter().map(status).collect() }
    }
}

impl Driver {
    /// Sets the gossip keys.
    pub fn with_keys(mut self, ring: Option<Ring>) -> Self {
        self.keys = ring.map(Keys::of);
        self
    }

    /// Which hosts have which keys.
    pub(super) fn keys(&self, asker: Asker<'_>) -> Result<Response, Failure> {
        self.engine.operator(asker)?;
        let keys = self.keys.as_ref().ok_or_else(no_keys)?;
        Ok(Response::Keys(keys.page(self.engine.members.peers())))
    }

    /// Changes the keys of the cluster.
    pub(super) fn change_keys(
        &mut self,
        asker: Asker<'_>,
        change: &KeyChange,
        force: bool,
    ) -> Result<Response, Failure> {
        let uid = self.engine.operator(asker)?;
        let members = self.engine.members.peers();
        let keys = self.keys.as_mut().ok_or_else(no_keys)?;
        let mut ring = Ring::clone(&keys.ring);
        let mut removed = None;
        match change {
            KeyChange::Install { keyring } => {
                let keyring = Keyring::parse(&keyring.0).map_err(|error| invalid(error.to_string()))?;
                keyring.keys().try_for_each(|key| ring.install(key)).map_err(|error| invalid(error.to_string()))?;
            }
            KeyChange::Use { id } => {
                let id = key_id(id)?;
                ring.choose(id).map_err(|error| invalid(error.to_string()))?;
                refuse_to_lock_out(&keys.rotation.locked_out(members, id, None), force)?;
            }
            KeyChange::Remove { id } => {
                let id = key_id(id)?;
                ring.remove(id).map_err(|error| invalid(error.to_string()))?;
                refuse_to_lock_out(&keys.rotation.locked_out(members, ring.seals(), Some(id)), force)?;
                removed = Some(id);
            }
        }
        if !force
            && !matches!(change, KeyChange::Install { .. })
            && let Some(peer) = self.engine.members.missing().better_informed(members)
        {
            return Err(invalid(format!(
                "this could lock out hosts that departed before this agent started; run the command on {peer}, which \
                 lists them, or use --force"
            )));
        }
        keys.rotation.changed(removed, force);
        if ring != *keys.ring {
            tracing::info!(uid, seals = %ring.seals(), "gossip keys changed by an operator");
            keys.ring = Arc::new(ring);
        }
        self.save_soon(None);
        self.engine.publish_soon();
        self.keys(asker)
    }

    /// Records a peer's keys and applies any changes it relays.
    pub(super) fn receive_keys(&mut self, host: HostId, status: &KeyringStatus) {
        let Some(keys) = self.keys.as_mut() else { return };
        let mut ring = Ring::clone(&keys.ring);
        if ring.receive(status) {
            tracing::info!(%host, seals = %ring.seals(), "gossip key change received from a peer");
            keys.ring = Arc::new(ring);
            self.save_soon(None);
            self.engine.publish_soon();
        }
        if let Some(keys) = self.keys.as_mut() {
            keys.rotation.receive(host, status.held());
        }
    }
}

fn refuse_to_lock_out(members: &[Holder<'_>], force: bool) -> Result<(), Failure> {
    if force || members.is_empty() {
        return Ok(());
    }
    let more = members.len().saturating_sub(NAMED_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let names = named(members.iter()).join(", ");
    let text = format!(
        "this would lock out {names}{more}, which have not confirmed the required keys; use --force to proceed \
         anyway"
    );
    Err(invalid(text))
}

fn named<'a>(holders: impl Iterator<Item = &'a Holder<'a>>) -> Vec<String> {
    let condition = |holder: &Holder<'_>| match holder.liveness {
        Liveness::Live if holder.is_unsaved => " (cannot save)",
        Liveness::Live => "",
        Liveness::Silent => " (silent)",
        Liveness::Left => " (stopped)",
    };
    holders.take(NAMED_MAX).map(|holder| format!("{}{}", holder.node, condition(holder))).collect()
}

fn key_id(text: &str) -> Result<KeyId, Failure> {
    KeyId::parse(text).ok_or_else(|| invalid("expected a key ID of one to eight hex digits".to_owned()))
}

fn no_keys() -> Failure {
    invalid("gossip is not encrypted: set gossip.keyring on all hosts first".to_owned())
}

fn invalid(text: String) -> Failure {
    answers::failure(FailureCode::InvalidArgument, text)
}

/// Most hosts named in an answer.
const NAMED_MAX: usize = 10;
