//! State kept across restarts: exported page by page while the agent runs, and restored at startup.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_client::text::plural;

use super::Driver;
use super::convert::drills;
use super::keys::Keys;
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::StateKind;
use crate::core::cluster::overrides::{ClusterOverride, Command};
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::encoding::millis_up;
use crate::mail::{SavePart, SavedPage};
use crate::notices::{Source, notice};
use crate::storage::Loaded;
use crate::storage::saved::{Saved, SavedCluster, SavedShard};

/// What has yet to be saved at once, and how saving goes.
#[derive(Debug, Default)]
pub(super) struct Saving {
    /// The number of changes that have asked for a save.
    revision: u64,
    /// The revision of the last save that ended, well or not.
    attempted: u64,
    /// The services that those changes concern.
    services: BTreeSet<ServiceName>,
    /// Why the last save failed.
    failure: Option<String>,
    /// Whether a command was answered before the save in progress had ended.
    is_late: bool,
    /// Why the state of the previous run was not loaded.
    set_aside: Option<String>,
    /// Why saved overrides were dropped.
    moved: Option<String>,
}

impl Saving {
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn attempted(&self) -> u64 {
        self.attempted
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }
}

impl Driver {
    /// Asks for an immediate save of the overrides, the keys and `service`.
    pub(super) fn save_soon(&mut self, service: Option<ServiceName>) {
        match &self.engine.outlets.save {
            Some(save) => {
                self.saving.revision += 1;
                self.saving.services.extend(service);
                save.notify_one();
            }
            None => self.keys.iter_mut().for_each(Keys::release_latest),
        }
    }

    pub(super) fn saved(&mut self, now: MonoTime, part: &SavePart) -> SavedPage {
        // With a whole number of milliseconds, an unchanged point in time is saved as the same number each time.
        let now = MonoTime::from_millis(millis_up(now.since(MonoTime::START)));
        let mut page = SavedPage { revision: self.saving.revision, ..SavedPage::default() };
        let saved = &mut page.saved;
        saved.at_ms = self.engine.unix_ms(now);
        if let SavePart::Services { after } = part {
            let (snapshots, next) = self.engine.services().kept(now, after.as_ref(), SERVICES_PER_PAGE);
            saved.services = snapshots.iter().map(|snapshot| self.recorder.saved_service(now, snapshot)).collect();
            return SavedPage { next, ..page };
        }
        let changed = std::mem::take(&mut self.saving.services);
        saved.shards = self.overrides.snapshots(now, *part == SavePart::Commands).iter().map(SavedShard::of).collect();
        if *part == SavePart::Agent {
            saved.node.clone_from(&self.engine.identity.node);
            saved.cluster = Some(self.saved_cluster());
            saved.drills = self.saved_drills(now);
            self.recorder.save_logs(now, saved);
        } else {
            for name in changed {
                match self.engine.services().snapshot(now, &name) {
                    Some(snapshot) => saved.services.push(self.recorder.saved_service(now, &snapshot)),
                    None => saved.removed.push(name),
                }
            }
        }
        SavedPage { keys: self.keys.as_mut().map(Keys::begin_save), ..page }
    }

    pub(super) fn finish_save(&mut self, now: MonoTime, revision: u64, result: Result<(), String>) {
        let has_changed = self.saving.failure.is_some() != result.is_err();
        if has_changed && result.is_ok() {
            tracing::info!("saving the state works again");
        }
        self.saving.attempted = revision;
        self.saving.is_late &= revision < self.saving.revision;
        self.saving.failure = result.err();
        if self.keys.as_mut().is_some_and(Keys::finish_save) || has_changed {
            self.engine.publish_soon();
        }
        self.update_storage_notices(now);
    }

    /// Raises the notice for a command that is answered before it is on disk.
    pub(super) fn report_late_save(&mut self, now: MonoTime) {
        self.saving.is_late = true;
        self.update_storage_notices(now);
    }

    /// Restores what the previous run saved `away` ago.
    pub fn restored(mut self, Loaded { saved, set_aside }: Loaded, away: Duration) -> Self {
        self.saving.set_aside = set_aside;
        if let Some(saved) = saved {
            self.restore(saved, away);
            self.recorder.skip_restored(self.engine.services());
        }
        self.update_storage_notices(MonoTime::START);
        self
    }

    fn restore(&mut self, mut saved: Saved, away: Duration) {
        let now = MonoTime::START;
        self.recorder.restore_logs(&mut saved, self.engine.identity.incarnation, self.engine.unix_ms(now), away);
        saved.shards.into_iter().for_each(|shard| self.overrides.restore(shard.snapshot(away)));
        self.drills.restore(saved.drills.into_iter().map(|report| drills::restored(report, away)).collect());
        for mut service in saved.services {
            let (history, impact, incidents) = (service.past.take(), service.impact.take(), service.take_incidents());
            let Some((kept, outage_stats)) = service.kept() else { continue };
            let name = kept.service.clone();
            self.recorder.restore_totals(self.engine.services(), &name, history, impact, outage_stats);
            self.adopt_override(&kept, away);
            let (registry, mut context) = self.engine.context(now);
            registry.restore(&mut context, kept, away);
            self.recorder.restore_incidents(self.engine.services(), &name, incidents, away);
            self.protect_incidents(&name);
        }
        if let Some(difference) = saved.cluster.and_then(|cluster| cluster.difference(&self.saved_cluster())) {
            let dropped = self.overrides.leave_cluster(now);
            self.register_changed(now);
            self.saving.moved = (dropped > 0).then(|| {
                let dropped = plural(dropped as u64, "cluster-wide override");
                format!("{difference}, so this host has dropped {dropped} of its previous cluster")
            });
        }
        // A breaker's snapshot has neither an inherited override nor a deploy.
        self.follow_recursive(now);
        for subject in self.overrides.deploys() {
            let followed =
                self.overrides.followed(now, &subject).filter(|(cluster_override, _)| cluster_override.is_in_force());
            if let Some((cluster_override, is_for_cluster)) = followed {
                let action = if is_for_cluster {
                    cluster_override.action(now)
                } else {
                    cluster_override.command.action(cluster_override.local_override(now))
                };
                let (registry, mut context) = self.engine.context(now);
                // It fails only for a service that is no longer admitted.
                registry.operate(&mut context, subject.service.as_str(), action).ok();
            }
        }
    }

    /// Records an override that no saved command explains as a local one, because format 1 has no local commands. Older
    /// overrides that arrive later then leave it alone.
    fn adopt_override(&mut self, kept: &Snapshot, away: Duration) {
        let SnapshotState::Overridden { state, uid, comment, left } = &kept.state else { return };
        let cluster_override = ClusterOverride {
            service: kept.service.clone(),
            number: 0,
            host: self.engine.me(),
            uid: *uid,
            command: match state {
                StateKind::Disabled => Command::Disable,
                StateKind::MetricsOnly => Command::MetricsOnly,
                _ => Command::ForceOpen,
            },
            reason: comment.clone(),
            age: away,
            lasting: *left,
            is_expired: false,
            issued_ms: None,
            is_estimated: false,
            is_recursive: false,
        };
        if !self.overrides.explains(&cluster_override.subject()) {
            self.overrides.record_local(MonoTime::START, cluster_override);
        }
    }

    fn saved_cluster(&self) -> SavedCluster {
        let key_ids = self.keys.iter().flat_map(Keys::ids).collect();
        let gossip = &self.started_with.gossip;
        let seeds = gossip.seeds.value.iter().map(|seed| seed.as_str().to_owned()).collect();
        SavedCluster { name: gossip.cluster.value.as_str().to_owned(), key_ids, seeds }
    }

    fn update_storage_notices(&self, now: MonoTime) {
        let Saving { failure, is_late, set_aside, moved, .. } = &self.saving;
        let failure = failure.as_ref().map(|why| {
            format!(
                "cannot save to {why}; overrides, key changes and history since the last save are lost at a restart"
            )
        });
        let late = is_late.then(|| "the disk is slow: the latest override or key change is not saved yet".to_owned());
        let unsaved = failure.or(late).map(|text| notice("state_unsaved", text));
        let set_aside = set_aside.as_ref().map(|why| format!("this agent started without saved state. {why}"));
        let set_aside = set_aside.or_else(|| moved.clone()).filter(|_| now.since(MonoTime::START) < SET_ASIDE_SHOWN);
        let set_aside = set_aside.map(|text| notice("state_set_aside", text));
        self.engine.notices.update(Source::Storage, unsaved.into_iter().chain(set_aside).collect(), now);
    }
}

/// Services per page, which keeps the driver busy for a fraction of a millisecond.
const SERVICES_PER_PAGE: usize = 128;

/// How long after the start a file that was set aside stays a notice.
const SET_ASIDE_SHOWN: Duration = Duration::from_secs(3_600);
