//! Finds the users whose stored password is empty. Only bcrypt can tell, which is slow, so each hash is checked once.

use bytes::Bytes;
use member::context::MemberContext;
use nonpoison::Mutex;
use proto::quoratepb::PasswordFacts;
use state::auth::{AuthStore, ROOT, User, password};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;

/// The facts wait this long for checks that they have started. The rest counts as unchecked.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// After that time, each check is followed by a pause of this many times its length, so that many users don't take a CPU.
const PAUSE_FACTOR: u32 = 3;
const NAMES_MAX: usize = 10;

/// Whether each hash is that of the empty password.
type Verdicts = HashMap<Bytes, bool>;

#[derive(Default)]
pub struct EmptyPasswords {
    verdicts: Arc<Mutex<Verdicts>>,
    /// Held by the thread that checks.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl EmptyPasswords {
    pub async fn facts(&self, member: &MemberContext) -> PasswordFacts {
        let users = || member.view().auth().clone();
        let (facts, unchecked) = tally(&users(), &mut self.verdicts.lock());
        let Some(turn) = self.turn.clone().try_lock_owned().ok().filter(|_| !unchecked.is_empty()) else {
            return facts;
        };
        let verdicts = self.verdicts.clone();
        let work = move || {
            check(unchecked, &verdicts);
            drop(turn);
        };
        if let Err(failure) = runtime::spawn("empty-passwords", work) {
            logging::warn("failed to start a thread for a password", &[("error", failure.to_string().into())]);
        }
        let _late = tokio::time::timeout(WAIT_MAX, self.turn.lock()).await;
        tally(&users(), &mut self.verdicts.lock()).0
    }
}

/// Returns what is known, and the users to check, with the most powerful first. Forgets the hashes that nobody has.
fn tally(auth: &AuthStore, verdicts: &mut Verdicts) -> (PasswordFacts, Vec<User>) {
    let (known, mut facts, mut unchecked) = (std::mem::take(verdicts), PasswordFacts::default(), Vec::new());
    for (name, user) in auth.users().filter(|(_, user)| !user.has_no_password()) {
        let Some(&is_empty) = known.get(&user.stored.password) else {
            unchecked.push(user.clone());
            continue;
        };
        verdicts.insert(user.stored.password.clone(), is_empty);
        facts.empty_count += i64::from(is_empty);
        if is_empty && facts.empty_users.len() < NAMES_MAX {
            facts.empty_users.push(name.to_owned());
        }
    }
    unchecked.sort_by_key(|user| !user.has_role(ROOT));
    (PasswordFacts { unchecked_count: unchecked.len() as i64, ..facts }, unchecked)
}

fn check(users: Vec<User>, verdicts: &Mutex<Verdicts>) {
    let (started, mut last_took) = (Instant::now(), Duration::ZERO);
    for user in users {
        if started.elapsed() > WAIT_MAX {
            std::thread::sleep(PAUSE_FACTOR * last_took);
        }
        let began = Instant::now();
        let is_empty = password::verify(&user, "").is_ok();
        last_took = began.elapsed();
        verdicts.lock().insert(user.stored.password, is_empty);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::{AuthUserAddRequest, AuthUserChangePasswordRequest, InternalRaftRequest};
    use state::testing::Machine;

    fn hash(text: &str) -> String {
        password::hash_for_entry(text, 4, [7; 16]).expect("hashed")
    }

    /// Returns the names of the users that had to be checked, and then those with an empty password.
    fn look(machine: &Machine, verdicts: &Mutex<Verdicts>) -> (Vec<Bytes>, Vec<String>) {
        let auth = machine.state.reader().view().auth().clone();
        let (before, unchecked) = tally(&auth, &mut verdicts.lock());
        assert_eq!(before.unchecked_count, unchecked.len() as i64);
        let names = Vec::from_iter(unchecked.iter().map(|user| user.stored.name.clone()));
        check(unchecked, verdicts);
        let (facts, _) = tally(&auth, &mut verdicts.lock());
        assert_eq!((facts.empty_count, facts.unchecked_count), (facts.empty_users.len() as i64, 0));
        (names, facts.empty_users)
    }

    #[test]
    fn each_hash_is_checked_once() {
        let (mut machine, verdicts) = (Machine::empty(), Mutex::default());
        for (name, text) in [("ann", "secret"), ("bob", "")] {
            let add = AuthUserAddRequest { name: name.into(), hashed_password: hash(text), ..Default::default() };
            machine.apply(InternalRaftRequest { auth_user_add: Some(add), ..Default::default() });
        }
        assert_eq!(look(&machine, &verdicts), (vec!["ann".into(), "bob".into()], vec!["bob".to_owned()]));
        assert_eq!(look(&machine, &verdicts), (vec![], vec!["bob".to_owned()]));
        let hashed_password = hash("new");
        let change = AuthUserChangePasswordRequest { name: "bob".into(), hashed_password, ..Default::default() };
        machine.apply(InternalRaftRequest { auth_user_change_password: Some(change), ..Default::default() });
        assert_eq!(look(&machine, &verdicts), (vec!["bob".into()], vec![]));
        assert_eq!(verdicts.lock().len(), 2);
    }
}
