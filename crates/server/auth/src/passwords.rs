//! Hashes and verifies passwords, on threads of their own. bcrypt takes tens of milliseconds by design, so an attacker
//! who guesses passwords must delay only logins under the same name. The threads have a low priority, and their queue
//! is bounded.

use super::fair_queue::{FairQueue, Refused};
use super::password_cache::{Mark, PasswordCache};
use super::random::Random;
use config::processors;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use proto::errors::ClientError;
use runtime::priority;
use runtime::spawn;
use state::auth::{User, password};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use telemetry::logging;
use tokio::sync::oneshot;

/// Jobs that may be queued.
const QUEUE_MAX: usize = 128;
/// Names in the queue for new passwords and for users that do not exist. No real user has such a name.
const NEW_PASSWORD: &str = "\0";
const UNKNOWN_USER: &str = "";

/// A check in progress, shared by all callers with the same password for the same user.
type Check = Shared<BoxFuture<'static, Result<(), ClientError>>>;
type WeakCheck = WeakShared<BoxFuture<'static, Result<(), ClientError>>>;

/// Runs bcrypt, and caches verified passwords.
pub struct Passwords {
    queue: Arc<FairQueue<Job>>,
    /// The checks in progress. If many clients log in as one user after a restart, one check serves all.
    under_way: Mutex<HashMap<Mark, WeakCheck>>,
    verified: PasswordCache,
    random: Random,
    cost: u32,
    /// Stands in for users that do not exist.
    unknown_user: User,
}

struct Job {
    work: Work,
    reply: oneshot::Sender<Result<String, ClientError>>,
}

enum Work {
    /// Returns the hash for the entry.
    Hash { password: String, cost: u32, salt: [u8; 16] },
    /// Returns an empty text.
    Verify { user: Box<User>, password: String },
}

impl Work {
    fn run(&self) -> Result<String, ClientError> {
        match self {
            Work::Hash { password, cost, salt } => password::hash_for_entry(password, *cost, *salt),
            Work::Verify { user, password } => password::verify(user, password).map(|()| String::new()),
        }
    }
}

impl Passwords {
    /// Starts the threads: half as many as there are cores.
    pub fn start(cost: u32) -> io::Result<Passwords> {
        let count = processors::used().div_ceil(2);
        let queue = Arc::new(FairQueue::new(QUEUE_MAX));
        for number in 0..count {
            let jobs = queue.clone();
            spawn(&format!("bcrypt-{number}"), move || work(&jobs))?;
        }
        Ok(Passwords::new(queue, Random::new()?, cost))
    }

    fn new(queue: Arc<FairQueue<Job>>, random: Random, cost: u32) -> Passwords {
        let (verified, unknown_user) = (PasswordCache::new(&random), unknown_user(cost));
        Passwords { queue, under_way: Mutex::default(), verified, random, cost, unknown_user }
    }

    /// The hash of a password, for an entry.
    pub async fn hash(&self, password: String) -> Result<String, ClientError> {
        let answer = self.begin(NEW_PASSWORD, Work::Hash { password, cost: self.cost, salt: self.random.bytes() })?;
        answer.await.unwrap_or(Err(ClientError::Stopped))
    }

    /// Verifies a user's password.
    pub async fn verify(&self, name: &str, user: &User, password: String) -> Result<(), ClientError> {
        let outcome = self.verify_in_turn(name, name, user, password).await;
        if outcome == Err(ClientError::AuthFailed) {
            logging::info("invalid password", &[("user-name", name.into())]);
        }
        outcome
    }

    async fn verify_in_turn(&self, turn: &str, name: &str, user: &User, password: String) -> Result<(), ClientError> {
        if user.has_no_password() {
            return Err(ClientError::NoPasswordUser);
        }
        let mark = self.verified.mark(name, &user.stored.password, &password);
        if self.verified.contains(&mark) {
            return Ok(());
        }
        let outcome = self.check(turn, mark, user, password)?.await;
        self.lock().remove(&mark);
        outcome?;
        self.verified.insert(mark);
        Ok(())
    }

    /// The error for a user that does not exist. It takes as long as a wrong password, so that response times do not
    /// reveal which users exist.
    pub async fn refuse(&self, name: &str, password: String) -> ClientError {
        let outcome = self.verify_in_turn(UNKNOWN_USER, name, &self.unknown_user, password).await;
        outcome.err().unwrap_or(ClientError::AuthFailed)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Mark, WeakCheck>> {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The check in progress for the same password, or a new one.
    fn check(&self, turn: &str, mark: Mark, user: &User, password: String) -> Result<Check, ClientError> {
        let mut under_way = self.lock();
        if let Some(check) = under_way.get(&mark).and_then(WeakShared::upgrade) {
            return Ok(check);
        }
        let answer = self.begin(turn, Work::Verify { user: Box::new(user.clone()), password })?;
        let check = async { answer.await.unwrap_or(Err(ClientError::Stopped)).map(|_| ()) }.boxed().shared();
        if under_way.len() > QUEUE_MAX {
            // Removes the checks that no caller waits for any more.
            under_way.retain(|_, check| check.upgrade().is_some());
        }
        under_way.extend(check.downgrade().map(|check| (mark, check)));
        Ok(check)
    }

    /// Queues work; the result arrives on the channel.
    fn begin(&self, turn: &str, work: Work) -> Result<oneshot::Receiver<Result<String, ClientError>>, ClientError> {
        let (reply, answer) = oneshot::channel();
        let displaced = self.queue.put(turn, Job { work, reply }).map_err(|refused| match refused {
            Refused::Full => ClientError::RequestTooManyRequests,
            Refused::Closed => ClientError::Stopped,
        })?;
        if let Some(Job { reply, .. }) = displaced {
            let _gone = reply.send(Err(ClientError::RequestTooManyRequests));
        }
        Ok(answer)
    }
}

/// A user with a valid bcrypt hash that no known password has.
fn unknown_user(cost: u32) -> User {
    let text = format!("$2a${cost:02}${}", ".".repeat(53));
    User::new(proto::authpb::User { password: text.into_bytes().into(), ..Default::default() })
}

impl Drop for Passwords {
    fn drop(&mut self) {
        self.queue.close();
    }
}

fn work(jobs: &FairQueue<Job>) {
    priority::background();
    while let Some(Job { work, reply }) = jobs.next() {
        if !reply.is_closed() {
            // The caller may have given up.
            let _gone = reply.send(work.run());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(password: &str) -> User {
        use base64::Engine;
        let text = password::hash_for_entry(password, 4, [7; 16]).expect("hashed");
        let text = base64::engine::general_purpose::STANDARD.decode(text).expect("base64");
        User::new(proto::authpb::User { name: "ann".into(), password: text.into(), ..Default::default() })
    }

    #[tokio::test]
    async fn verified_passwords_are_cached() {
        let passwords = Passwords::start(4).expect("started");
        let ann = user("secret");
        assert_eq!(passwords.verify("ann", &ann, "guess".into()).await, Err(ClientError::AuthFailed));
        let mark = passwords.verified.mark("ann", &ann.stored.password, "secret");
        assert!(!passwords.verified.contains(&mark));
        assert_eq!(passwords.verify("ann", &ann, "secret".into()).await, Ok(()));
        assert!(passwords.verified.contains(&mark));
        assert!(passwords.hash("x".repeat(73)).await == Err(ClientError::PasswordTooLong));
    }

    #[tokio::test]
    async fn an_unknown_user_costs_a_check_too() {
        let jobs = Arc::new(FairQueue::new(8));
        let passwords = Passwords::new(jobs.clone(), Random::new().expect("random"), 4);
        let refusal = passwords.refuse("nobody", "guess".into());
        tokio::pin!(refusal);
        assert!(futures_util::poll!(refusal.as_mut()).is_pending());
        let Job { work, reply } = jobs.try_next().expect("a check");
        let Work::Verify { user, .. } = &work else { panic!("no check") };
        let form = self::user("x").stored.password.len();
        assert_eq!(user.stored.password.len(), form, "an invalid hash would be refused without a check");
        let _gone = reply.send(work.run());
        assert_eq!(refusal.await, ClientError::AuthFailed);
    }

    #[tokio::test]
    async fn a_full_queue_refuses_at_once() {
        let jobs = Arc::new(FairQueue::new(1));
        let passwords = Passwords::new(jobs.clone(), Random::new().expect("random"), 4);
        let waiting = passwords.hash("a".into());
        tokio::pin!(waiting);
        assert!(futures_util::poll!(waiting.as_mut()).is_pending());
        assert_eq!(passwords.hash("b".into()).await, Err(ClientError::RequestTooManyRequests));
        jobs.close();
        assert_eq!(waiting.await, Err(ClientError::Stopped));
    }

    #[tokio::test]
    async fn concurrent_logins_with_one_password_share_a_check() {
        let jobs = Arc::new(FairQueue::new(8));
        let passwords = Passwords::new(jobs.clone(), Random::new().expect("random"), 4);
        let ann = user("secret");
        let log_in = |password: &str| passwords.verify("ann", &ann, password.to_owned());
        let (one, other, wrong) = (log_in("secret"), log_in("secret"), log_in("guess"));
        tokio::pin!(one, other, wrong);
        assert!(futures_util::poll!(one.as_mut()).is_pending());
        assert!(futures_util::poll!(other.as_mut()).is_pending());
        assert!(futures_util::poll!(wrong.as_mut()).is_pending());
        {
            let gone = log_in("left again");
            tokio::pin!(gone);
            assert!(futures_util::poll!(gone.as_mut()).is_pending());
        }
        let queued: Vec<Job> = std::iter::from_fn(|| jobs.try_next()).collect();
        assert_eq!(queued.len(), 3);
        assert!(queued[2].reply.is_closed(), "no caller waits for it");
        for Job { work, reply } in queued {
            let _gone = reply.send(work.run());
        }
        assert_eq!((one.await, other.await, wrong.await), (Ok(()), Ok(()), Err(ClientError::AuthFailed)));
        assert_eq!(passwords.lock().len(), 1, "the abandoned check");
        assert_eq!(log_in("secret").await, Ok(()), "cached");
        let again = log_in("left again");
        tokio::pin!(again);
        assert!(futures_util::poll!(again.as_mut()).is_pending());
        assert_eq!(std::iter::from_fn(|| jobs.try_next()).count(), 1, "it is checked anew");
    }
}
