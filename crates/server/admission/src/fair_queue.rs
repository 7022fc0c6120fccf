//! A job queue that serves names in turn: a flood of jobs under one name delays only that name.

use nonpoison::{Condvar, Mutex};
use std::collections::{BTreeMap, VecDeque};

/// Jobs by the name they are for.
pub struct FairQueue<T> {
    state: Mutex<PendingJobs<T>>,
    changed: Condvar,
    max: usize,
}

struct PendingJobs<T> {
    jobs: BTreeMap<String, VecDeque<T>>,
    /// Names with jobs, in the order in which they are served.
    order: VecDeque<String>,
    count: usize,
    closed: bool,
}

/// Why a job was rejected; it is dropped.
#[derive(Debug, PartialEq, Eq)]
pub enum Refused {
    Full,
    Closed,
}

impl<T> FairQueue<T> {
    /// A queue for up to `max` jobs.
    pub fn new(max: usize) -> FairQueue<T> {
        let state = PendingJobs { jobs: BTreeMap::new(), order: VecDeque::new(), count: 0, closed: false };
        FairQueue { state: Mutex::new(state), changed: Condvar::new(), max }
    }

    /// Queues a job. If the queue is full, it displaces the newest job of the name with the most jobs, provided that
    /// `name` has fewer. The displaced job is returned, so that the caller can reply to it.
    pub fn put(&self, name: &str, job: T) -> Result<Option<T>, Refused> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Refused::Closed);
        }
        let own = state.jobs.get(name).map_or(0, VecDeque::len);
        let mut displaced = None;
        if state.count >= self.max {
            let longest = state.jobs.values_mut().max_by_key(|jobs| jobs.len()).filter(|jobs| jobs.len() > own + 1);
            displaced = Some(longest.and_then(VecDeque::pop_back).ok_or(Refused::Full)?);
            state.count -= 1;
        }
        if own == 0 {
            state.order.push_back(name.to_owned());
        }
        state.jobs.entry(name.to_owned()).or_default().push_back(job);
        state.count += 1;
        self.changed.notify_one();
        Ok(displaced)
    }

    /// Waits for the next job; `None` once the queue is closed.
    pub fn next(&self) -> Option<T> {
        let mut state = self.state.lock();
        loop {
            if state.closed {
                return None;
            }
            if let Some(job) = state.take() {
                return Some(job);
            }
            state = self.changed.wait(state);
        }
    }

    /// The next job, if there is one.
    #[cfg(test)]
    pub fn try_next(&self) -> Option<T> {
        self.state.lock().take()
    }

    /// Drops all jobs and rejects new ones.
    pub fn close(&self) {
        let mut state = self.state.lock();
        (state.closed, state.count) = (true, 0);
        state.order.clear();
        let jobs = std::mem::take(&mut state.jobs);
        drop(state);
        self.changed.notify_all();
        drop(jobs);
    }
}

impl<T> PendingJobs<T> {
    fn take(&mut self) -> Option<T> {
        let name = self.order.pop_front()?;
        let jobs = self.jobs.get_mut(&name)?;
        let job = jobs.pop_front();
        self.count -= 1;
        if jobs.is_empty() {
            self.jobs.remove(&name);
        } else {
            self.order.push_back(name);
        }
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_served_in_turn_and_the_longest_queue_is_cut() {
        let queue = FairQueue::new(4);
        for job in 1..=4 {
            assert_eq!(queue.put("root", job), Ok(None));
        }
        assert_eq!(queue.put("root", 5), Err(Refused::Full));
        assert_eq!(queue.put("ann", 6), Ok(Some(4)));
        assert_eq!(queue.put("bob", 7), Ok(Some(3)));
        assert_eq!(queue.put("eve", 8), Ok(Some(2)));
        assert_eq!(queue.put("dan", 9), Err(Refused::Full), "no name has two");
        let order: Vec<i32> = std::iter::from_fn(|| queue.try_next()).collect();
        assert_eq!(order, [1, 6, 7, 8]);
        queue.put("ann", 9).expect("there is room");
        assert_eq!(queue.next(), Some(9));
        queue.close();
        assert_eq!((queue.next(), queue.put("ann", 1)), (None, Err(Refused::Closed)));
    }
}
