//! The work on a connection, which other threads may do in place of its task.

#![expect(clippy::disallowed_types, reason = "poisoning keeps other threads from polling a future that has panicked")]

use std::sync::{Mutex, PoisonError};
use std::task::{Context, Waker};

use tokio::runtime::Handle;

use crate::host::BoxFuture;

/// A future that belongs to a task. A thread that would wake that task can poll the future instead, which saves a
/// thread switch.
pub(crate) struct SharedTask {
    /// `None` before its start and after its end.
    future: Mutex<Option<BoxFuture<()>>>,
    /// Has the future's sockets and timers.
    runtime: Handle,
}

impl SharedTask {
    /// Must be called on the runtime of the task.
    pub fn new() -> SharedTask {
        SharedTask { future: Mutex::default(), runtime: Handle::current() }
    }

    /// For the task. Returns when the future has ended, on whichever thread.
    pub async fn run(&self, future: BoxFuture<()>) {
        let lock = || self.future.lock().unwrap_or_else(PoisonError::into_inner);
        *lock() = Some(future);
        let poll = |context: &mut Context<'_>| match lock().as_mut() {
            Some(future) => future.as_mut().poll(context),
            None => std::task::Poll::Ready(()),
        };
        std::future::poll_fn(poll).await;
    }

    /// Takes the waker of the task, which the future keeps for whatever it must still wait for. Never blocks.
    pub fn poll_or_wake(&self, waker: Waker) {
        let Ok(mut future) = self.future.try_lock() else { return waker.wake() };
        let _runtime = self.runtime.enter();
        if future.take_if(|future| future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()).is_some() {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::task::Poll;
    use std::time::Duration;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn another_thread_does_the_work_and_the_task_goes_on_with_it() {
        for must_wait in [false, true] {
            let (task, (wakers, waker), (threads, thread)) =
                (Arc::new(SharedTask::new()), oneshot::channel(), oneshot::channel());
            let mut wakers = Some(wakers);
            let work = async move {
                std::future::poll_fn(|context| match wakers.take() {
                    Some(wakers) => wakers.send(context.waker().clone()).map_or(Poll::Ready(()), |()| Poll::Pending),
                    None => Poll::Ready(()),
                })
                .await;
                threads.send(std::thread::current().id()).unwrap();
                if must_wait {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            let shared = task.clone();
            let running = tokio::spawn(async move { shared.run(Box::pin(work)).await });
            let waker = waker.await.unwrap();
            let other = std::thread::spawn(move || task.poll_or_wake(waker));
            assert_eq!(thread.await.unwrap(), other.thread().id());
            running.await.unwrap();
        }
    }
}
