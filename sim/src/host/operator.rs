//! Operators at a host. They connect to the agent as root, through the real client.
//!
//! An operator repeats a command that got no answer, and a step of a key rotation that the agent refuses because it
//! would lock a host out. Nothing is forced.

use std::sync::Arc;
use std::time::Duration;

use breaker_agent::seal::keyring::Keyring;
use breaker_client::wire::{Action, KeyChange, KeyText};
use breaker_client::{AskError, Client, Operation, Options, Reach};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::{AgentSetup, Host};
use crate::fabric::Ended;
use crate::plan::Command;
use crate::world::Reply;

/// A command to carry out.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    /// The index of its fault.
    pub fault: usize,
    pub command: Command,
    /// How long an order lasts; `None` until the next one.
    pub lasting: Option<Duration>,
}

impl Host {
    /// Carries out tasks as they arrive, for as long as the host runs.
    pub(super) async fn operators(self: &Arc<Self>, agent: &AgentSetup) -> Ended {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(ended) = running.next(), if !running.is_empty() => { let ended: Ended = ended; ended?; }
                () = self.operate.notified() => {
                    let tasks = std::mem::take(&mut self.lock().tasks);
                    running.extend(tasks.into_iter().map(|task| self.carry_out(agent, task)));
                }
            }
        }
    }

    async fn carry_out(self: &Arc<Self>, agent: &AgentSetup, task: Task) -> Ended {
        let seed = self.lock().rng.random();
        let options = Options { seed, deadline: DEADLINE, ..Options::default() };
        let (client, link) = Client::unspawned(self.connector(ROOT), &options);
        let work = async {
            match &task.command {
                Command::ClusterOverride { action, service } => {
                    self.override_cluster(agent, &client, &task, *action, service).await;
                }
                Command::Reload(_) => {
                    if answered(async || client.reload().await).await.is_ok() {
                        self.around.world.accepted(task.fault);
                    }
                }
                Command::RotateKeys => self.rotate_keys(agent, &client, task.fault).await?,
            }
            Ok(())
        };
        tokio::select! {
            biased;
            ended = work => ended,
            () = link => Err("the operator's client has ended".into()),
        }
    }

    /// Each attempt is an order of its own, because one without an answer may have taken effect. In a fleet it is for
    /// all pools.
    async fn override_cluster(&self, agent: &AgentSetup, client: &Client, task: &Task, action: Action, service: &str) {
        let world = &self.around.world;
        let attempt = async || {
            let cluster_override = world.overridden(self.number, service, action, task.lasting);
            let operation = Operation { service: service.to_owned(), action, lasting: task.lasting, reason: None };
            let answer = match agent.fleet_keyring {
                Some(_) => client.apply_to_fleet(operation).await.map(drop),
                None => client.operate_on(operation, Reach::Cluster).await,
            };
            match answer {
                Ok(()) => world.replied(cluster_override, Reply::Accepted),
                Err(AskError::Failed(_)) => world.replied(cluster_override, Reply::Refused),
                Err(_) => {}
            }
            answer
        };
        if answered(attempt).await.is_ok() {
            world.accepted(task.fault);
        }
    }

    /// Takes the three steps of a rotation, and updates the keyring for new hosts with each.
    async fn rotate_keys(&self, agent: &AgentSetup, client: &Client, fault: usize) -> Ended {
        let seed = self.lock().rng.random();
        let (old, new) = (agent.provisioned().clone(), Keyring::generate(&mut StdRng::seed_from_u64(seed)));
        let id = |keyring: &Keyring| keyring.sealing().id().to_string();
        for (change, provisioned) in [
            (KeyChange::Install { keyring: KeyText(new.to_string()) }, format!("{old}{new}")),
            (KeyChange::Use { id: id(&new) }, format!("{new}{old}")),
            (KeyChange::Remove { id: id(&old) }, new.to_string()),
        ] {
            while client.change_keys(change.clone(), false).await.is_err() {
                sleep(PAUSE).await;
            }
            *agent.provisioned() = Keyring::parse(&provisioned)?;
            self.around.world.accepted(fault);
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

/// Repeats a request until the agent accepts or refuses it, a few times at most.
async fn answered<T>(request: impl AsyncFn() -> Result<T, AskError>) -> Result<T, AskError> {
    for _ in 1..ATTEMPTS {
        match request().await {
            answer @ (Ok(_) | Err(AskError::Failed(_))) => return answer,
            Err(_) => sleep(PAUSE).await,
        }
    }
    request().await
}

const ROOT: u32 = 0;

/// Longer than an agent waits for its peers to confirm a command.
const DEADLINE: Duration = Duration::from_secs(5);

/// The time between two commands of one operator.
const PAUSE: Duration = Duration::from_secs(1);

/// Enough to outlast a restart of the agent.
const ATTEMPTS: u32 = 4;
