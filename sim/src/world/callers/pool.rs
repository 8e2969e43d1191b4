//! An application's worker pool on one host. A request holds its worker while its calls wait, even after its own caller
//! has given up, as a thread does. A fault that reduces the capacity of the application's service takes that share
//! of the workers.

use std::io;
use std::net::SocketAddr;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::{Applications, CallResult, Reserves};
use crate::plan::application::Application;
use crate::world::balancer::Registration;
use crate::world::requests::Route;
use crate::world::scopes;
use crate::world::service::{Answer, Verdict};

pub(super) struct WorkerPool<'a> {
    reserves: Option<Reserves<'a>>,
    pub(super) application: Application,
    /// Its position among the scenario's applications.
    index: usize,
    /// In parts of a worker.
    workers: Semaphore,
    /// The workers and the slots in the queue.
    room: Semaphore,
    registration: Option<Registration>,
}

/// A request that arrives at a pool.
#[derive(Clone, Copy)]
pub(super) enum Job {
    User { seed: u64 },
    Call { id: u64, balancer: SocketAddr },
}

impl Applications {
    /// Starts the pools of this host.
    pub(super) fn pools(&self) -> io::Result<Vec<WorkerPool<'_>>> {
        let address = self.socket.local_addr()?;
        let all = self.world.lock().facts.roster.applications.clone();
        let start = |(index, application): (usize, Application)| WorkerPool {
            index,
            reserves: self
                .batches
                .as_deref()
                .filter(|_| application.declares_workers)
                .map(|link| Reserves::new(application.workers as u32, link)),
            workers: Semaphore::new(application.workers * PARTS),
            room: Semaphore::new(application.workers + application.queue),
            registration: self.world.register(&application.name, self.host, address),
            application,
        };
        Ok(all.into_iter().enumerate().filter(|(_, it)| it.hosts.contains(&self.host)).map(start).collect())
    }

    pub(super) async fn serve(&self, pool: &WorkerPool<'_>, job: Job) -> io::Result<()> {
        match job {
            Job::User { seed } => {
                let request = self.world.user_request(self.host, pool.index, &pool.application, Route::of(seed));
                self.world.responded(request, self.handle(pool, seed).await?);
                Ok(())
            }
            Job::Call { id, balancer } => {
                let answer = Answer { id, to: balancer, verdict: self.handle(pool, id).await? };
                self.socket.send_to(&answer.bytes(), balancer).await
            }
        }
    }

    async fn handle(&self, pool: &WorkerPool<'_>, seed: u64) -> io::Result<Verdict> {
        let came = self.world.now();
        let share = pool.registration.as_ref().map_or(1.0, |it| self.world.capacity_share(it.service));
        let parts = ((PARTS as f64 / share) as usize).min(pool.application.workers * PARTS);
        if pool.workers.available_permits() < parts {
            self.world.pool_exhausted(self.host, &pool.application);
        }
        let Ok(_slot) = pool.room.try_acquire() else { return Ok(Verdict::Unavailable) };
        let _worker = pool.workers.acquire_many(parts as u32).await.map_err(io::Error::other)?;
        if let Some(registration) = &pool.registration {
            self.world.waited(registration.service, came);
        }
        sleep(pool.application.latency).await;
        scopes::run(pool.application.has_scope, self.make_calls(pool, seed)).await
    }

    async fn make_calls(&self, pool: &WorkerPool<'_>, seed: u64) -> io::Result<Verdict> {
        let mut rng = StdRng::seed_from_u64(seed);
        for (step, callers, route) in Route::of(seed).calls(&pool.application) {
            match self.request(callers, pool.reserves.as_ref(), route, rng.random()).await? {
                result if !result.is_error() || step.is_optional => {}
                CallResult::Made(_) | CallResult::NotFound => return Ok(Verdict::Error),
                _ => return Ok(Verdict::DependencyFailed),
            }
        }
        Ok(Verdict::Good)
    }
}

/// The parts of a worker. At a reduced capacity, a request holds more of them.
const PARTS: usize = 1_000;
