//! The tasks of one incarnation that read the transport and carry alerts and queries, and the channels to them.
//!
//! The owner watches [`GossipTasks::death`]. Dropping the value stops the tasks.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::alerts::dispatch::Dispatch;
use super::alerts::{AlertSender, Alerts, ClusterTag, Neighbour, View};
use super::own_pause::OwnPause;
use super::queries::QueryTask;
use super::socket::{ALERT_INBOX_MAX, Demultiplexer, INBOX_MAX, QUESTION_INBOX_MAX};
use super::{AlertSource, QuestionSource};
use crate::clock::Clock;
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::counters::Counters;
use crate::mail::{Mail, Published};
use crate::seal::{Received, SealedTransport};

pub(super) struct TaskSetup {
    pub(super) host: HostId,
    pub(super) incarnation: u64,
    pub(super) cluster: ClusterTag,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) source: AlertSource,
    pub(super) questions: QuestionSource,
    pub(super) clock: Clock,
    pub(super) published: watch::Receiver<Published>,
    pub(super) news: mpsc::Sender<Mail>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
    pub(super) seed: [u8; 32],
}

/// Where messages of the state plane go.
pub(super) enum StatePlane {
    /// To chitchat's inbox.
    Read(mpsc::Sender<Received>),
    /// Nowhere: membership is static.
    Absent,
}

pub(super) struct GossipTasks {
    tasks: JoinSet<()>,
    live: watch::Sender<Vec<Neighbour>>,
    outnumbered: watch::Receiver<Option<u64>>,
}

impl StatePlane {
    /// Creates chitchat's inbox.
    pub(super) fn open() -> (Self, mpsc::Receiver<Received>) {
        let (filler, inbox) = mpsc::channel(INBOX_MAX);
        (Self::Read(filler), inbox)
    }
}

impl GossipTasks {
    pub(super) fn spawn(setup: TaskSetup, state: StatePlane) -> Self {
        let TaskSetup {
            host,
            incarnation,
            cluster,
            transport,
            source,
            questions,
            clock,
            mut published,
            news,
            own_pause,
            counters,
            seed,
        } = setup;
        let (filler, inbox) = mpsc::channel(ALERT_INBOX_MAX);
        let (asked, asked_here) = mpsc::channel(QUESTION_INBOX_MAX);
        let (live, live_now) = watch::channel(Vec::new());
        let (outnumbered, outnumbered_by) = watch::channel(None);
        let view = View::new(host.clone(), StdRng::from_seed(seed).next_u64());
        let alerts = Alerts::new(AlertSender { host, incarnation, cluster }, view, Arc::clone(&counters));
        published.mark_changed();
        let demultiplexer = Demultiplexer {
            transport: Arc::clone(&transport),
            state: match state {
                StatePlane::Read(filler) => Some(filler),
                StatePlane::Absent => None,
            },
            alert: filler,
            question: asked,
            own_pause: Arc::clone(&own_pause),
            counters: Arc::clone(&counters),
        };
        let queries =
            QueryTask { cluster, transport: Arc::clone(&transport), questions, inbox: asked_here, news: news.clone() };
        let dispatch = Dispatch {
            alerts,
            transport,
            source,
            clock,
            inbox,
            published,
            live: live_now,
            outnumbered,
            news,
            own_pause,
            counters,
            seed,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(demultiplexer.run());
        tasks.spawn(dispatch.run());
        tasks.spawn(queries.run());
        Self { tasks, live, outnumbered: outnumbered_by }
    }

    /// Passes the live members to the tasks.
    pub(super) fn update_members(&self, members: &[MemberView]) {
        let live: Vec<_> = members.iter().filter(|member| member.liveness == Liveness::Live).collect();
        self.live.send_if_modified(|known| {
            let is_same = known.len() == live.len() && known.iter().zip(&live).all(|(known, live)| known.is(live));
            if !is_same {
                *known = live.into_iter().map(Neighbour::of).collect();
            }
            !is_same
        });
    }

    /// The higher incarnation of another agent with our name, if any.
    pub(super) fn outnumbered_by(&self) -> Option<u64> {
        *self.outnumbered.borrow()
    }

    /// Waits until one of the tasks ends and returns the reason.
    pub(super) async fn death(&mut self) -> String {
        match self.tasks.join_next().await {
            Some(Err(death)) => death.to_string(),
            Some(Ok(())) | None => "a gossip task exited".to_owned(),
        }
    }
}
