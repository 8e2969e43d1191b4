//! Keeps one cluster's gossip running: that of the pool, or that of the gateways.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use breaker_client::wire::GossipHealth;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{GossipSeam, spawn_owned};
use crate::clock::Clock;
use crate::config::GossipSettings;
use crate::counters::Counters;
use crate::driver::Identity;
use crate::gossip::{self, AlertSource, GossipSetup, QuestionSource};
use crate::mail::{GossipNews, Mail, Published};
use crate::notices::Notices;
use crate::seal::keyring::Ring;

/// Everything needed to start and restart gossip.
pub(super) struct GossipSupervisor {
    pub(super) settings: GossipSettings,
    pub(super) seam: GossipSeam,
    pub(super) identity: Identity,
    pub(super) counters: Arc<Counters>,
    pub(super) notices: Arc<Notices>,
    pub(super) published: watch::Receiver<Published>,
    pub(super) alerts: AlertSource,
    pub(super) questions: QuestionSource,
    pub(super) clock: Clock,
    pub(super) mailbox: mpsc::Sender<Mail>,
}

impl GossipSupervisor {
    /// Runs gossip until `stop` is cancelled. Gossip handles its own failures; if the task dies anyway, it is restarted
    /// with a higher incarnation.
    pub(super) async fn keep_running(self, stop: CancellationToken) {
        let incarnation = Arc::new(AtomicU64::new(self.identity.incarnation));
        // Invert the seed to get a different random stream from the driver's.
        let mut rng = StdRng::from_seed(self.identity.seed.map(|byte| !byte));
        loop {
            let setup = self.setup(&incarnation, &mut rng);
            let datagrams = self.seam.datagrams.clone();
            let mut life =
                spawn_owned(gossip::run(setup, datagrams, self.published.clone(), self.mailbox.clone(), stop.clone()));
            match life.join_next().await {
                Some(Err(death)) if !stop.is_cancelled() => {
                    tracing::error!(%death, "gossip failed and is restarting; breakers keep working");
                }
                _ => return,
            }
            let raised = incarnation.fetch_add(1, Ordering::Relaxed) + 1;
            (self.seam.on_incarnation)(raised);
            let news = GossipNews::Health { health: GossipHealth::Degraded, incarnation: raised };
            if self.mailbox.send(Mail::Gossip(news)).await.is_err() {
                return;
            }
            stop.run_until_cancelled(sleep(RESTART_PAUSE)).await;
        }
    }

    fn setup(&self, incarnation: &Arc<AtomicU64>, rng: &mut StdRng) -> GossipSetup {
        let gossip = &self.settings;
        let mut seed = [0; 32];
        rng.fill_bytes(&mut seed);
        let (highest, keep) = (incarnation.clone(), self.seam.on_incarnation.clone());
        GossipSetup {
            node: self.identity.node.clone(),
            zone: self.identity.zone.clone(),
            cluster: gossip.cluster.value.as_str().to_owned(),
            advertise: self.seam.advertise,
            seeds: gossip.seeds.value.iter().map(|seed| seed.as_str().to_owned()).collect(),
            interval: gossip.interval.value,
            keyring: self.seam.keys.as_ref().map(Ring::keyring),
            incarnation: incarnation.load(Ordering::Relaxed),
            seed,
            on_incarnation: Box::new(move |raised| {
                highest.store(raised, Ordering::Relaxed);
                keep(raised);
            }),
            counters: self.counters.clone(),
            notices: self.notices.clone(),
            alerts: self.alerts.clone(),
            questions: self.questions.clone(),
            clock: self.clock,
            saved_peers: self.seam.saved_peers.clone(),
            membership: self.seam.membership.clone(),
        }
    }
}

/// The pause before a dead gossip task is restarted.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
