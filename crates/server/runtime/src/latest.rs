//! A value that is computed for one caller at a time, and shared with those who have waited meanwhile.

use nonpoison::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[derive(Default)]
pub struct Latest<T> {
    turn: tokio::sync::Mutex<()>,
    /// With the time that its computation took.
    value: Mutex<Option<(Range<Instant>, T)>>,
}

impl<T: Clone> Latest<T> {
    /// Runs `compute` unless the value is from at most `age_max` before this call. With zero, its computation must
    /// have begun after this call, so that it shows all that the caller has done.
    pub async fn get(&self, age_max: Duration, compute: impl Future<Output = T>) -> T {
        let asked = Instant::now();
        let _turn = self.turn.lock().await;
        let is_new = |took: &Range<Instant>| asked <= if age_max.is_zero() { took.start } else { took.end + age_max };
        if let Some((_, value)) = self.value.lock().as_ref().filter(|(took, _)| is_new(took)) {
            return value.clone();
        }
        let (began, value) = (Instant::now(), compute.await);
        *self.value.lock() = Some((began..Instant::now(), value.clone()));
        value
    }

    pub fn last(&self) -> Option<T> {
        self.value.lock().as_ref().map(|(_, value)| value.clone())
    }
}

/// Blocking work of which at most one instance runs, so that a disk that hangs takes one thread.
#[derive(Default)]
pub struct Background<T> {
    turn: Arc<tokio::sync::Mutex<()>>,
    value: Arc<Mutex<T>>,
}

impl<T: Clone + Send + 'static> Background<T> {
    const WAIT_MAX: Duration = Duration::from_millis(500);

    /// The result of `work`, or the previous one if that takes long.
    pub async fn refresh(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let refreshing = async {
            let (turn, value) = (self.turn.clone().lock_owned().await, self.value.clone());
            tokio::task::spawn_blocking(move || {
                let new = work();
                *value.lock() = new;
                drop(turn);
            })
            .await
        };
        let _late = tokio::time::timeout(Self::WAIT_MAX, refreshing).await;
        self.last()
    }

    pub fn last(&self) -> T {
        self.value.lock().clone()
    }
}
