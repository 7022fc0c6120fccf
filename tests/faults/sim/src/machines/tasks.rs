//! Async tasks on the simulated clock. The server's code around `node` is async, and its model here keeps that shape.
//! A task can only sleep, so the order of the schedule decides everything.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use operator::Observation;

use super::world::{Pid, Work, World};
use crate::panic_text;

/// The task of [`Tasks::block_on`].
const FOREGROUND: u64 = 0;

/// A handle to the world and its tasks.
#[derive(Clone)]
pub struct Tasks(Rc<Shared>);

struct Shared {
    world: RefCell<World>,
    sleeping: RefCell<BTreeMap<u64, Task>>,
    current: Cell<(u64, Option<Pid>)>,
    last_id: Cell<u64>,
}

type Task = Pin<Box<dyn Future<Output = ()>>>;

impl Tasks {
    pub fn new(world: World) -> Tasks {
        Tasks(Rc::new(Shared {
            world: RefCell::new(world),
            sleeping: RefCell::default(),
            current: Cell::new((FOREGROUND, None)),
            last_id: Cell::new(FOREGROUND),
        }))
    }

    /// Must not be held across an `await`.
    pub fn world(&self) -> RefMut<'_, World> {
        self.0.world.borrow_mut()
    }

    pub fn now(&self) -> Duration {
        self.world().schedule.now()
    }

    /// A task with an owner is frozen and ended with that process.
    pub fn spawn(&self, owner: Option<Pid>, task: impl Future<Output = ()> + 'static) {
        let id = self.0.last_id.get() + 1;
        self.0.last_id.set(id);
        self.0.sleeping.borrow_mut().insert(id, Box::pin(task));
        self.world().schedule.after(Duration::ZERO, (owner, Work::Resume(id)));
    }

    pub async fn sleep(&self, duration: Duration) {
        let end = self.now() + duration;
        let (id, owner) = self.0.current.get();
        self.world().schedule.at(end, (owner, Work::Resume(id)));
        poll_fn(|_| if self.now() >= end { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Runs the world until the future has its result.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            self.0.current.set((FOREGROUND, None));
            if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return result;
            }
            loop {
                let next = self.world().schedule.next();
                match next.expect("a task that waits has scheduled its end") {
                    (_, Work::Resume(FOREGROUND)) => break,
                    (owner, work) => self.perform(owner, work),
                }
            }
        }
    }

    /// Tasks hold handles, so the world is only freed after this.
    pub fn end_all(&self) {
        drop(self.0.sleeping.take());
    }

    fn perform(&self, owner: Option<Pid>, work: Work) {
        let Some(pid) = owner else { return self.run(owner, work) };
        match self.world().process(pid).map(|process| process.frozen.as_mut()) {
            Some(None) => {}
            Some(Some(postponed)) => return postponed.push(work),
            None => {
                if let Work::Resume(id) = work {
                    self.0.sleeping.borrow_mut().remove(&id);
                }
                return;
            }
        }
        // The checks decide whether the operator's actions excuse a panic.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.run(owner, work))) {
            self.world().exit(pid, Observation::Crashed(panic_text(&*panic)));
        }
    }

    fn run(&self, owner: Option<Pid>, work: Work) {
        match (owner, work) {
            (_, Work::Resume(id)) => self.resume(id, owner),
            (Some(pid), Work::Member(work)) => self.world().work(pid, work),
            (Some(pid), Work::Answer(question)) => {
                let tasks = self.clone();
                // It fails only if the member has stopped.
                self.spawn(owner, async move { drop(tasks.answer_question(pid, question).await) });
            }
            (Some(pid), Work::ConfirmRemoval(reported)) => {
                self.spawn(owner, self.clone().confirm_removal(pid, *reported));
            }
            (Some(pid), Work::StartAnew) => self.start_anew(pid),
            (None, _) => unreachable!("the work of a process has an owner"),
        }
    }

    fn resume(&self, id: u64, owner: Option<Pid>) {
        let Some(mut task) = self.0.sleeping.borrow_mut().remove(&id) else { return };
        self.0.current.set((id, owner));
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.0.sleeping.borrow_mut().insert(id, task);
        }
    }
}

/// Runs the futures at the same time, and returns their results in order.
pub async fn join_all<T>(futures: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut running: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    poll_fn(|context| {
        for (future, result) in running.iter_mut().filter(|(_, result)| result.is_none()) {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                *result = Some(value);
            }
        }
        if running.iter().all(|(_, result)| result.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    running.into_iter().filter_map(|(_, result)| result).collect()
}
