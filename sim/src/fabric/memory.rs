//! The fabric in memory: machines are software on a paused clock, stepped together, datagrams cross by hand.
//!
//! A tokio runtime of one thread with a paused clock and no I/O driver runs for one millisecond of its time: it does all
//! there is to do, then its timers go on, and at the end of the step it stops. A datagram takes one step at least, so that
//! within a step no machine can notice another one, and the order in which they go is only a matter of names.
//!
//! All machines share one runtime, in which one that has nothing to do costs nothing. Where hosts are to be paused each
//! has one of its own, and with it a clock: a paused machine is not stepped; when it goes on its clock jumps by as much, so
//! that all its timers come late at once, as those of a stopped process do. A hundred runtimes cost a fifth of a run.
//!
//! A crash drops a machine's software at once, which ends all its tasks before any of them does another thing: none may be
//! left to itself.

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

/// Whose the time is.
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

/// What runs on a machine: whoever drops it ends it.
type RunningSoftware = Rc<RefCell<Pin<Box<dyn Future<Output = Ended>>>>>;

/// Where software runs.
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
        let executor = self.executors.get_mut(machine.executor).expect("invariant: every machine is in a room");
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

    /// Has a machine live here from the next step on.
    fn run(&self, name: &str, software: &Software) -> RunningSoftware {
        let (name, life) = (name.to_owned(), Rc::new(RefCell::new(self.within(software))));
        let present = Rc::downgrade(&life);
        self.software.push(Box::pin(poll_fn(move |context| {
            let Some(life) = present.upgrade() else { return Poll::Ready(Ok(())) };
            // What panicked is not run again: the run ends with it.
            let polled = catch_unwind(AssertUnwindSafe(|| life.borrow_mut().as_mut().poll(context)));
            match polled {
                Ok(polled) => polled.map(|ended| ended.and(Err(format!("the software of {name} has ended").into()))),
                Err(panic) => Poll::Ready(Err(format!("{name} panicked: {}", said(&*panic)).into())),
            }
        })));
        life
    }

    /// Does something where tokio can tell whose runtime it is: what starts tasks, or ends them.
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
                // The end first: what a timer wakes at that moment belongs to the next step.
                if end.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Ok(()));
                }
                while let Poll::Ready(Some(ended)) = software.poll_next_unpin(context) {
                    // Only one that has crashed ends well.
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

fn said(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("without a word")
}
