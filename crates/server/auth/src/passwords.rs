//! Hashes and verifies passwords, on threads of their own. bcrypt takes tens of milliseconds by design.
//!
//! Any number of logins may wait. Each waits within its own call, which the memory budget counts, and leaves nothing
//! behind if that call ends. Logins take turns, so that an attacker who guesses passwords delays others by only a few
//! checks: one user name gets at most half of the threads, and for each name, each address has only one login in the
//! queue. The login of an unknown user takes its turns too, but then sleeps instead of running bcrypt.

use super::check_times::CheckTimes;
use super::password_cache::{Mark, PasswordCache};
use super::random::Random;
use super::shared_by_key::SharedByKey;
use config::processors;
use proto::errors::ClientError;
use state::auth::{User, password};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use telemetry::logging;
use tokio::sync::{Mutex, OnceCell, OwnedSemaphorePermit, Semaphore, oneshot};

/// The length of a bcrypt hash. Any other text is refused at once, which says nothing about the time of a check.
const HASH_BYTES: usize = 60;

/// A caller's claim to be a user.
#[derive(Clone, Copy)]
pub struct Login<'a> {
    pub name: &'a str,
    pub password: &'a str,
    /// `None` on a Unix socket.
    pub address: Option<IpAddr>,
}

/// Whose password a login is checked against.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Known(&'a User),
    Unknown,
}

/// Runs bcrypt, and caches verified passwords.
pub struct Passwords {
    /// A permit for each check that may run.
    threads: Arc<Semaphore>,
    threads_per_name: usize,
    /// All semaphores and locks serve their waiters in order. The value of a name is shared with its running checks.
    /// Names are kept as marks, since those of unknown users can have any length.
    name_turns: SharedByKey<Mark, Arc<Semaphore>>,
    address_turns: SharedByKey<(Mark, Option<IpAddr>), Mutex<()>>,
    /// If many clients log in with the same name and password, one check serves all.
    outcomes: SharedByKey<Mark, OnceCell<Result<(), ClientError>>>,
    verified: Arc<PasswordCache>,
    /// A client sends hashes to save the member's time, often the same one for many users.
    nonempty_hashes: PasswordCache,
    check_times: Arc<nonpoison::Mutex<CheckTimes>>,
    random: Random,
    cost: u32,
    /// Stands in for a user that does not exist if no check has been timed lately.
    unknown_user: User,
}

impl Passwords {
    /// As in etcd, many different users together can use all CPUs.
    pub fn with_cost(cost: u32) -> io::Result<Passwords> {
        Ok(Passwords::new(processors::used(), Random::new()?, cost))
    }

    fn new(threads: usize, random: Random, cost: u32) -> Passwords {
        Passwords {
            threads: Arc::new(Semaphore::new(threads)),
            threads_per_name: threads.div_ceil(2),
            name_turns: SharedByKey::default(),
            address_turns: SharedByKey::default(),
            outcomes: SharedByKey::default(),
            verified: Arc::new(PasswordCache::new(&random)),
            nonempty_hashes: PasswordCache::new(&random),
            check_times: Arc::default(),
            random,
            cost,
            unknown_user: unknown_user(cost),
        }
    }

    /// Hashes a password for an entry. If `user` already has this password, its hash is reused. From the unchanged
    /// hash, every member knows that the user's open watches may continue.
    pub async fn hash(&self, password: String, user: Option<User>) -> Result<String, ClientError> {
        let (cost, salt) = (self.cost, self.random.bytes());
        let hash = move || {
            let unchanged = user.and_then(|user| password::unchanged_hash_for_entry(&user, &password, cost));
            unchanged.map_or_else(|| password::hash_for_entry(&password, cost, salt), Ok)
        };
        run(self.free_thread().await, hash).await
    }

    /// Whether a hash that a client has sent for an entry is that of the empty password.
    pub async fn is_hash_of_empty(&self, hashed: String) -> Result<bool, ClientError> {
        let (thread, mark) = (self.free_thread().await, self.nonempty_hashes.mark("", hashed.as_bytes(), ""));
        if self.nonempty_hashes.contains(&mark) {
            return Ok(false);
        }
        let is_empty = run(thread, move || Ok(password::is_hash_of_empty(&hashed))).await?;
        if !is_empty {
            self.nonempty_hashes.insert(mark);
        }
        Ok(is_empty)
    }

    /// Verifies a user's password.
    pub async fn verify(&self, login: Login<'_>, user: &User) -> Result<(), ClientError> {
        let outcome = self.verify_as(login, Subject::Known(user)).await;
        if outcome == Err(ClientError::AuthFailed) {
            logging::info("invalid password", &[("user-name", login.name.into())]);
        }
        outcome
    }

    /// The error for a user that does not exist. It takes as long as a wrong password, so that response times do not
    /// reveal which users exist.
    pub async fn refuse(&self, login: Login<'_>) -> ClientError {
        self.verify_as(login, Subject::Unknown).await.err().unwrap_or(ClientError::AuthFailed)
    }

    fn user_of<'a>(&'a self, subject: Subject<'a>) -> &'a User {
        match subject {
            Subject::Known(user) => user,
            Subject::Unknown => &self.unknown_user,
        }
    }

    fn mark_of_name(&self, name: &str) -> Mark {
        self.verified.mark(name, b"", "")
    }

    async fn verify_as(&self, login: Login<'_>, subject: Subject<'_>) -> Result<(), ClientError> {
        let user = self.user_of(subject);
        if user.has_no_password() {
            return Err(ClientError::NoPasswordUser);
        }
        let mark = self.verified.mark(login.name, &user.stored.password, login.password);
        if self.verified.contains(&mark) {
            return Ok(());
        }
        // Boxed, so that the calls that find their password in the cache stay small.
        *self.outcomes.get(mark, OnceCell::new).get_or_init(|| Box::pin(self.check_in_turn(login, subject, mark))).await
    }

    async fn check_in_turn(&self, login: Login<'_>, subject: Subject<'_>, mark: Mark) -> Result<(), ClientError> {
        let name = self.mark_of_name(login.name);
        let address_turns = self.address_turns.get((name, login.address), Mutex::default);
        let address_turn = address_turns.lock().await;
        let name_turns = self.name_turns.get(name, || Arc::new(Semaphore::new(self.threads_per_name)));
        let name_turn = acquire(&name_turns).await;
        let thread = self.free_thread().await;
        drop(address_turn);
        // An earlier check, whose caller had given up, may have ended meanwhile.
        if self.verified.contains(&mark) {
            return Ok(());
        }
        let pause = match subject {
            Subject::Known(_) => None,
            Subject::Unknown => self.check_times.lock().pick(Instant::now(), self.random.bytes::<1>()[0]),
        };
        if let Some(pause) = pause {
            drop(thread);
            tokio::time::sleep(pause).await;
            return Err(ClientError::AuthFailed);
        }
        let (user, password) = (self.user_of(subject).clone(), login.password.to_owned());
        let (verified, check_times, began) = (self.verified.clone(), self.check_times.clone(), Instant::now());
        let check = move || {
            let _name_turn = name_turn;
            let outcome = password::verify(&user, &password);
            if user.stored.password.len() == HASH_BYTES {
                check_times.lock().note(Instant::now(), began.elapsed());
            }
            // The result is kept even if the caller has given up, so that its next attempt succeeds.
            outcome.map(|()| verified.insert(mark))
        };
        run(thread, check).await
    }

    async fn free_thread(&self) -> OwnedSemaphorePermit {
        acquire(&self.threads).await
    }
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_owned().await.expect("invariant: the semaphore is never closed")
}

/// Starting a thread costs a thousandth of a check.
async fn run<T: Send + 'static>(
    thread: OwnedSemaphorePermit,
    work: impl FnOnce() -> Result<T, ClientError> + Send + 'static,
) -> Result<T, ClientError> {
    let (reply, answer) = oneshot::channel();
    let started = runtime::spawn("bcrypt", move || {
        // The caller may have given up.
        let _gone = reply.send(work());
        drop(thread);
    });
    if let Err(failure) = started {
        logging::warn("failed to start a thread for a password", &[("error", failure.to_string().into())]);
        return Err(ClientError::RequestTooManyRequests);
    }
    answer.await.unwrap_or(Err(ClientError::Stopped))
}

/// A user with a valid bcrypt hash that no known password has.
fn unknown_user(cost: u32) -> User {
    let text = format!("$2a${cost:02}${}", ".".repeat(53));
    User::new(proto::authpb::User { password: text.into_bytes().into(), ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::poll;
    use futures_util::stream::{FuturesUnordered, StreamExt};

    fn user(password: &str) -> User {
        use base64::Engine;
        let text = password::hash_for_entry(password, 4, [7; 16]).expect("hashed");
        let text = base64::engine::general_purpose::STANDARD.decode(text).expect("base64");
        User::new(proto::authpb::User { name: "ann".into(), password: text.into(), ..Default::default() })
    }

    fn login<'a>(name: &'a str, password: &'a str, host: u8) -> Login<'a> {
        Login { name, password, address: Some([10, 0, 0, host].into()) }
    }

    fn with_one_thread() -> Passwords {
        Passwords::new(1, Random::new().expect("random"), 4)
    }

    #[tokio::test]
    async fn verified_passwords_are_cached() {
        let (passwords, ann) = (with_one_thread(), user("secret"));
        assert_eq!(passwords.verify(login("ann", "guess", 1), &ann).await, Err(ClientError::AuthFailed));
        assert_eq!(passwords.verify(login("ann", "secret", 1), &ann).await, Ok(()));
        assert!(passwords.hash("x".repeat(73), None).await == Err(ClientError::PasswordTooLong));
        let _busy = passwords.free_thread().await;
        assert_eq!(passwords.verify(login("ann", "secret", 2), &ann).await, Ok(()), "it needs no thread");
    }

    #[tokio::test]
    async fn only_the_same_password_at_the_same_cost_keeps_its_hash() {
        let long = "x".repeat(72);
        let stored = password::hash_for_entry(&long, 4, [7; 16]);
        let set = async |password: &str, cost| {
            Passwords::new(1, Random::new().expect("random"), cost).hash(password.into(), Some(user(&long))).await
        };
        assert_eq!(set(&long, 4).await, stored);
        assert_ne!(set(&long, 5).await.expect("hashed"), stored.clone().expect("hashed"));
        assert_ne!(set("other", 4).await.expect("hashed"), stored.expect("hashed"));
        assert_eq!(set(&"x".repeat(73), 4).await, Err(ClientError::PasswordTooLong));
    }

    #[tokio::test]
    async fn the_first_unknown_user_is_checked_to_learn_how_long_that_takes() {
        let passwords = with_one_thread();
        let form = user("x").stored.password.len();
        assert_eq!(
            passwords.unknown_user.stored.password.len(),
            form,
            "an invalid hash would be refused without a check"
        );
        let busy = passwords.free_thread().await;
        let mut refusal = Box::pin(passwords.refuse(login("nobody", "guess", 1)));
        assert!(poll!(&mut refusal).is_pending());
        drop(busy);
        assert_eq!(refusal.await, ClientError::AuthFailed);
        assert!(passwords.check_times.lock().pick(Instant::now(), 0).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn unknown_users_wait_as_long_as_a_check_takes_without_a_thread() {
        let (passwords, check) = (with_one_thread(), std::time::Duration::from_secs(7));
        passwords.check_times.lock().note(Instant::now(), check);
        let began = tokio::time::Instant::now();
        let refuse = async |name, guess| {
            assert_eq!(passwords.refuse(login(name, guess, 1)).await, ClientError::AuthFailed);
            assert_eq!(passwords.threads.available_permits(), 1);
            began.elapsed()
        };
        let took = tokio::join!(biased; refuse("nobody", "a"), refuse("nobody", "b"), refuse("other", "a"));
        assert_eq!(took, (check, 2 * check, check), "guesses for one name take turns, as for a user that exists");
    }

    #[tokio::test]
    async fn a_crowd_waits_and_is_served() {
        let (passwords, user) = (with_one_thread(), user("secret"));
        let names = Vec::from_iter((0..200).map(|number| format!("agent{number}")));
        let logins = names.iter().map(|name| passwords.verify(login(name, "secret", 1), &user));
        assert_eq!(futures_util::future::join_all(logins).await, vec![Ok(()); names.len()]);
    }

    #[tokio::test]
    async fn one_name_gets_half_of_the_threads() {
        let (passwords, ann) = (Passwords::new(4, Random::new().expect("random"), 4), user("secret"));
        let _busy = passwords.threads.acquire_many(4).await;
        let mut logins =
            [("a", 1), ("b", 2), ("c", 3)].map(|(it, host)| Box::pin(passwords.verify(login("ann", it, host), &ann)));
        let mut turns_left = Vec::new();
        for login in &mut logins {
            assert!(poll!(login).is_pending());
            turns_left
                .push(passwords.name_turns.get(passwords.mark_of_name("ann"), || unreachable!()).available_permits());
        }
        assert_eq!(turns_left, [1, 0, 0]);
    }

    #[tokio::test]
    async fn guesses_delay_other_names_and_addresses_by_few_checks() {
        let (passwords, user) = (with_one_thread(), user("secret"));
        let guesses = Vec::from_iter((0..1000).map(|number| number.to_string()));
        let flood = guesses.iter().map(|guess| login("root", guess, 1));
        let logins = flood.chain([login("root", "secret", 2), login("ann", "secret", 1)]);
        let busy = passwords.free_thread().await;
        let mut waiting = FuturesUnordered::new();
        for login in logins {
            let mut verified = Box::pin(tokio::task::unconstrained(passwords.verify(login, &user)));
            assert!(poll!(&mut verified).is_pending());
            waiting.push(verified);
        }
        drop(busy);
        let first: Vec<_> = waiting.by_ref().take(4).collect().await;
        assert_eq!(first.iter().filter(|outcome| outcome.is_ok()).count(), 2, "{first:?}");
        drop(waiting);
        assert_eq!([passwords.outcomes.len(), passwords.name_turns.len(), passwords.address_turns.len()], [0; 3]);
    }

    #[tokio::test]
    async fn logins_with_one_password_share_a_check_even_if_the_first_gives_up() {
        let (passwords, ann) = (with_one_thread(), user("secret"));
        let busy = passwords.free_thread().await;
        let mut logins = [1, 2, 3].map(|host| Box::pin(passwords.verify(login("ann", "guess", host), &ann)));
        for login in &mut logins {
            assert!(poll!(login).is_pending());
        }
        assert_eq!(passwords.address_turns.len(), 1, "only the first waits for a turn");
        let [first, second, third] = logins;
        drop((first, busy));
        assert_eq!(second.await, Err(ClientError::AuthFailed));
        let _busy = passwords.free_thread().await;
        assert_eq!(third.await, Err(ClientError::AuthFailed), "it needs no thread");
    }
}
