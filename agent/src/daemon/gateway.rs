//! Starts a gateway's second gossip, with the gateways of all regions. It has its own socket, keys and counters.

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::GossipSeam;
use super::gossip_supervisor::GossipSupervisor;
use crate::clock::Clock;
use crate::config::FleetSettings;
use crate::core::name::HostId;
use crate::driver::{GatewayOutlets, Identity};
use crate::mail::{Mail, Published, QUESTIONS_MAX};
use crate::notices::Notices;

/// The gossip between gateways, ready to run.
pub(super) struct FleetGossip {
    supervisor: GossipSupervisor,
    news: mpsc::Receiver<Mail>,
}

impl FleetGossip {
    /// Returns it with the driver's ends of its channels.
    pub(super) fn new(
        settings: &FleetSettings,
        seam: GossipSeam,
        identity: &Identity,
        clock: Clock,
    ) -> (Self, GatewayOutlets) {
        let pool = settings.pool.value.as_str();
        // Hosts of different pools may have the same name.
        let node = format!("{pool}:{}", identity.node);
        let (published_to, published) = watch::channel(Published::default());
        let (questions_to, questions) = mpsc::channel(QUESTIONS_MAX);
        let (mailbox, news) = mpsc::channel(FLEET_MAIL_MAX);
        let notices = Arc::new(Notices::silent());
        let outlets = GatewayOutlets {
            pool: pool.into(),
            node: HostId::new(&node),
            published: published_to,
            questions: questions_to,
            notices: Arc::clone(&notices),
        };
        // Both clusters may have the same key, so their nonces must come from different random streams.
        let seed = identity.seed.map(|byte| byte ^ 0x5A);
        let supervisor = GossipSupervisor {
            settings: settings.gossip.clone(),
            seam,
            identity: Identity { node, zone: None, seed, ..identity.clone() },
            counters: Arc::default(),
            notices,
            published,
            alerts: Arc::new(Mutex::new(mpsc::channel(1).1)),
            questions: Arc::new(Mutex::new(questions)),
            clock,
            mailbox,
        };
        (Self { supervisor, news }, outlets)
    }

    /// Gossips until `stop` is cancelled, and passes the news to the driver.
    pub(super) async fn run(mut self, driver: mpsc::Sender<Mail>, stop: CancellationToken) {
        let forward = async move {
            while let Some(mail) = self.news.recv().await {
                if let Mail::Gossip(news) = mail
                    && driver.send(Mail::Fleet(news)).await.is_err()
                {
                    return;
                }
            }
        };
        tokio::join!(self.supervisor.keep_running(stop), forward);
    }
}

/// Most news on the way to the driver's mailbox: one report from every gateway.
const FLEET_MAIL_MAX: usize = 256;
