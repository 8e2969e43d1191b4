//! Decides when a view is fetched, and from which host.
//!
//! Views cause gossip, and complete handshakes that an alert would otherwise wait for. So they begin after the first
//! fault, and the meter leaves out the time in which one is fetched.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::fabric::Traffic;
use crate::host::ViewKind;
use crate::plan::Run;
use crate::world::World;

/// Fetches one view at a time, from each host in turn.
pub(super) struct Viewing {
    interval: Duration,
    /// `None` in modes without a cluster.
    next: Option<Duration>,
    requested: usize,
    pending: Option<Pending>,
    /// The total time in which views were fetched, and all traffic of that time.
    time: Duration,
    traffic: Traffic,
}

struct Pending {
    host: usize,
    since: Duration,
    traffic_before: Traffic,
}

impl Viewing {
    pub(super) fn new(run: &Run, first_fault: Option<Duration>) -> Self {
        let scenario = &run.scenario;
        let size = (scenario.hosts() * scenario.services.len()) as f64 / BREAKERS_PER_INTERVAL;
        Self {
            interval: INTERVAL.mul_f64(size.clamp(1.0, STRETCH_MAX)).max(scenario.duration / VIEWS_MAX),
            next: run.mode.is_clustered().then(|| first_fault.unwrap_or_default().max(super::SETTLES) + INTERVAL),
            requested: 0,
            pending: None,
            time: Duration::ZERO,
            traffic: Traffic::default(),
        }
    }

    pub(super) fn step(&mut self, now: Duration, cluster: &Cluster, world: &World) {
        if let Some(Pending { host, since, traffic_before }) = self.pending {
            if !cluster.hosts[host].is_viewing() || !world.is_live(host) {
                self.time += now - since;
                self.traffic = self.traffic.plus(cluster.traffic().since(traffic_before));
                self.pending = None;
                self.postpone(now);
            }
        } else if self.next.is_some_and(|next| next <= now) {
            self.request(now, cluster, world);
        }
    }

    /// Requests no view for one interval.
    pub(super) fn postpone(&mut self, now: Duration) {
        self.next = self.next.map(|next| next.max(now + self.interval));
    }

    /// Returns the time and the traffic so far, without the periods in which views were fetched.
    pub(super) fn undisturbed(&self, now: Duration, cluster: &Cluster) -> (Duration, Traffic) {
        let (now, traffic) = match &self.pending {
            Some(pending) => (pending.since, pending.traffic_before),
            None => (now, cluster.traffic()),
        };
        (now - self.time, traffic.since(self.traffic))
    }

    fn request(&mut self, now: Duration, cluster: &Cluster, world: &World) {
        self.postpone(now);
        self.requested += 1;
        let hosts = cluster.hosts.len();
        let mut candidates = (0..hosts).map(|offset| (self.requested * STRIDE + offset) % hosts);
        let Some(host) = candidates.find(|host| world.is_live(*host)) else { return };
        let wants_incidents = self.requested.is_multiple_of(INCIDENTS_EVERY);
        cluster.hosts[host].request_view(if wants_incidents { ViewKind::Incidents } else { ViewKind::Services });
        self.pending = Some(Pending { host, since: now, traffic_before: cluster.traffic() });
    }
}

/// About the dashboard's refresh interval, and out of step with gossip rounds.
const INTERVAL: Duration = Duration::from_millis(1_930);

/// A view costs CPU for each breaker. Larger runs stretch the interval, up to a factor that still sees each trouble.
const BREAKERS_PER_INTERVAL: f64 = 400.0;
const STRETCH_MAX: f64 = 4.0;

/// Bounds the memory of a long run.
const VIEWS_MAX: u32 = 500;

/// A prime above the most hosts, so that successive views come from different zones and every host has its turn.
const STRIDE: usize = 1_013;

/// Incidents change more slowly than verdicts.
const INCIDENTS_EVERY: usize = 5;
