//! An application's worker pool on one host. A request holds its worker while its calls wait, even after its own caller
//! has given up, as a thread does.

use std::io;
use std::net::SocketAddr;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::Applications;
use crate::plan::application::Application;
use crate::world::balancer::Registration;
use crate::world::requests::Route;
use crate::world::service::{Answer, Verdict};

pub(super) struct WorkerPool {
    pub(super) application: Application,
    workers: Semaphore,
    /// The workers and the places in the queue.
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
    pub(super) fn pools(&self) -> io::Result<Vec<WorkerPool>> {
        let address = self.socket.local_addr()?;
        let all = self.world.lock().facts.roster.applications.clone();
        let start = |application: Application| WorkerPool {
            workers: Semaphore::new(application.workers),
            room: Semaphore::new(application.workers + application.queue),
            registration: self.world.register(&application.name, address),
            application,
        };
        Ok(all.into_iter().filter(|it| it.hosts.contains(&self.host)).map(start).collect())
    }

    pub(super) async fn serve(&self, pool: &WorkerPool, job: Job) -> io::Result<()> {
        match job {
            Job::User { seed } => {
                let request = self.world.user_request(&pool.application, Route::of(seed));
                if self.handle(pool, seed).await? == Verdict::Good {
                    self.world.responded(request);
                }
                Ok(())
            }
            Job::Call { id, balancer } => {
                let answer = Answer { id, to: balancer, verdict: self.handle(pool, id).await? };
                self.socket.send_to(&answer.bytes(), balancer).await
            }
        }
    }

    async fn handle(&self, pool: &WorkerPool, seed: u64) -> io::Result<Verdict> {
        let came = self.world.now();
        if pool.workers.available_permits() == 0 {
            self.world.pool_exhausted(self.host, &pool.application);
        }
        let Ok(_place) = pool.room.try_acquire() else { return Ok(Verdict::Refused) };
        let _worker = pool.workers.acquire().await.map_err(io::Error::other)?;
        if let Some(registration) = &pool.registration {
            self.world.waited(registration.service, came);
        }
        sleep(pool.application.latency).await;
        let mut rng = StdRng::seed_from_u64(seed);
        for (step, route) in Route::of(seed).calls(&pool.application) {
            let service = self.world.lock().facts.roster.find(&step.callers.service);
            let service = service.ok_or(io::ErrorKind::NotFound)?;
            if self.request(service, &step.callers, route, rng.random()).await?.is_error() {
                return Ok(Verdict::Refused);
            }
        }
        Ok(Verdict::Good)
    }
}
