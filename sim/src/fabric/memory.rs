//! The in-memory fabric: machines run on paused tokio clocks and are stepped together.
//!
//! Each step runs a single-threaded runtime, without an I/O driver, for one millisecond of its time. A datagram takes
//! at least one step, so machines cannot affect each other within a step and their order does not matter.
//!
//! All machines normally share one runtime, where an idle one costs nothing. If the scenario pauses hosts, each gets
//! its own runtime and clock. A paused machine is not stepped, and on resume its clock jumps, so that all its timers
//! fire late at once, as in a stopped process. A hundred runtimes cost a fifth of a run's time.
//!
//! A crash drops a machine's software, which must end all its tasks before any runs again. So no task may be detached.

use std::any::Any;
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::{Builder, Runtime};

use super::medium::Medium;
use super::{Ended, STEP, Software, Unpausable};

/// Machines and the queue between them.
pub(super) struct Memory {
    clocks: Clocks,
    machines: Vec<Machine>,
    executors: Vec<Executor>,
    medium: Arc<Medium>,
}

/// Whether machines share a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// One for all machines.
    Shared,
    /// One for each, which can be paused.
    Own,
}

struct Machine {
    name: String,
    software: Software,
    executor: usize,
    life: Option<RunningSoftware>,
}

/// A machine's running software. Dropping it ends it.
type RunningSoftware = Rc<RefCell<Pin<Box<dyn Future<Output = Ended>>>>>;

/// A runtime and the software on it.
struct Executor {
    /// In a set because that polls only what was woken.
    software: FuturesUnordered<Pin<Box<dyn Future<Output = Ended>>>>,
    runtime: Runtime,
    paused_for: Option<Duration>,
}

impl Memory {
    pub(super) fn new(medium: Arc<Medium>, clocks: Clocks) -> Self {
        Self { clocks, machines: Vec::new(), executors: Vec::new(), medium }
    }

    /// Adds a machine, which runs from the next step on.
    pub(super) fn add(&mut self, name: &str, software: Software) {
        if self.clocks == Clocks::Own || self.executors.is_empty() {
            self.executors.push(Executor::new());
        }
        let executor = self.executors.len() - 1;
        self.machines.push(Machine { name: name.to_owned(), software, executor, life: None });
        self.restart(self.machines.len() - 1);
    }

    pub(super) fn crash(&mut self, machine: usize) {
        let (machine, executor) = self.at(machine);
        executor.within(|| drop(machine.life.take()));
        if executor.paused_for.is_some() {
            *executor = Executor::new();
        }
    }

    pub(super) fn restart(&mut self, machine: usize) {
        self.crash(machine);
        let (machine, executor) = self.at(machine);
        machine.life = Some(executor.run(&machine.name, &machine.software));
    }

    pub(super) fn pause(&mut self, machine: usize) -> Result<(), Unpausable> {
        if self.clocks == Clocks::Shared {
            return Err(Unpausable);
        }
        self.at(machine).1.paused_for.get_or_insert(Duration::ZERO);
        Ok(())
    }

    /// Whether it was paused.
    pub(super) fn resume(&mut self, machine: usize) -> bool {
        let (_, executor) = self.at(machine);
        let Some(missed) = executor.paused_for.take() else { return false };
        executor.runtime.block_on(tokio::time::advance(missed));
        true
    }

    /// Delivers what arrives, lets every machine run for one step, and goes on to the next.
    pub(super) fn step(&mut self) -> Ended {
        self.medium.deliver();
        for executor in &mut self.executors {
            executor.step()?;
        }
        self.medium.clock().set(self.medium.clock().now() + STEP);
        Ok(())
    }

    fn at(&mut self, machine: usize) -> (&mut Machine, &mut Executor) {
        let machine = self.machines.get_mut(machine).expect("invariant: machines are numbered from 0");
        let executor = self.executors.get_mut(machine.executor).expect("invariant: every machine has an executor");
        (machine, executor)
    }
}

impl Executor {
    fn new() -> Self {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("invariant: a runtime without an I/O driver asks the system for nothing");
        Self { software: FuturesUnordered::new(), runtime, paused_for: None }
    }

    /// Starts a machine's software with the next step.
    fn run(&self, name: &str, software: &Software) -> RunningSoftware {
        let (name, life) = (name.to_owned(), Rc::new(RefCell::new(self.within(software))));
        let present = Rc::downgrade(&life);
        self.software.push(Box::pin(poll_fn(move |context| {
            let Some(life) = present.upgrade() else { return Poll::Ready(Ok(())) };
            // A future that panicked is not polled again, because the run ends.
            let polled = catch_unwind(AssertUnwindSafe(|| life.borrow_mut().as_mut().poll(context)));
            match polled {
                Ok(polled) => polled.map(|ended| ended.and(Err(format!("the software of {name} has ended").into()))),
                Err(panic) => Poll::Ready(Err(format!("{name} panicked: {}", message_of(&*panic)).into())),
            }
        })));
        life
    }

    /// Runs `act` in the runtime's context, which spawning and dropping tasks need.
    fn within<T>(&self, act: impl FnOnce() -> T) -> T {
        let _entered = self.runtime.enter();
        act()
    }

    fn step(&mut self) -> Ended {
        let Self { software, runtime, paused_for } = self;
        if let Some(missed) = paused_for {
            *missed += STEP;
            return Ok(());
        }
        runtime.block_on(async {
            let mut end = std::pin::pin!(tokio::time::sleep(STEP));
            poll_fn(|context| {
                // Check the end first: a timer that fires at that moment belongs to the next step.
                if end.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Ok(()));
                }
                while let Poll::Ready(Some(ended)) = software.poll_next_unpin(context) {
                    // Only a crashed machine ends with `Ok`.
                    if ended.is_err() {
                        return Poll::Ready(ended);
                    }
                }
                Poll::Pending
            })
            .await
        })
    }
}

impl Drop for Memory {
    /// Tasks end inside of the runtime they belong to, as when a process dies.
    fn drop(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.crash(machine));
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
