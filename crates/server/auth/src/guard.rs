//! Maps tokens to users on the client threads, and follows the changes that the applier reports.
//!
//! The applier processes what an entry does to tokens after the effects of the entry are readable and before its reply
//! leaves. [`Guard::settle`] then publishes the index of the entry. So this member knows a token before any client has
//! received it from here, and has dropped a revoked one before any client learns of it.

use super::jwt::Jwt;
use super::options::{TokenKind, TokenOptions};
use super::random::Random;
use super::revocations::Revocations;
use super::simple::SimpleTokens;
use proto::errors::ClientError;
use state::{Effect, StateView, auth};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use telemetry::logging;
use tokio::sync::{Notify, watch};

/// The tokens of this member, and the values of the auth store that every call needs.
pub struct Guard {
    tokens: Tokens,
    random: Random,
    enabled: AtomicBool,
    revision: AtomicU64,
    /// The last entry whose effects on tokens are complete.
    settled: AtomicU64,
    /// Whether tokens have the index that 3.4 gives them, by the cluster version.
    names_of_3_4: AtomicBool,
    moved: Notify,
    /// Incremented with every change of users, roles and permissions, and when authentication is switched on or off.
    epoch: AtomicU64,
    epochs: watch::Sender<()>,
}

enum Tokens {
    Simple(Box<SimpleTokens>),
    Jwt { jwt: Arc<Jwt>, revocations: Revocations },
    Nothing,
}

/// A new token, as far as it is known at login.
pub enum NewToken {
    /// The login's entry carries this prefix, and all members derive the token from it.
    Prefix(String),
    /// The complete token, which members need not store.
    Whole(String),
}

/// The result of a token's lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The token identifies this user, at this auth revision.
    User {
        name: Arc<str>,
        revision: u64,
    },
    /// Unknown, but the entry with this index may issue it.
    After(u64),
    /// Issued before its user's credentials were revoked.
    Old,
    Unknown,
}

fn has_names_of_3_4(view: &StateView) -> bool {
    auth::tokens_are_named_as_in_3_4(view.versions().cluster)
}

impl Guard {
    /// A guard for the current state.
    pub fn new(options: TokenOptions, view: &StateView) -> io::Result<Guard> {
        let tokens = match options.kind {
            TokenKind::Simple => Tokens::Simple(Box::new(SimpleTokens::new(options.simple_ttl))),
            TokenKind::Jwt(jwt) => Tokens::Jwt { jwt, revocations: Revocations::new(view.auth().revision()) },
            TokenKind::Nothing => Tokens::Nothing,
        };
        let auth = view.auth();
        Ok(Guard {
            tokens,
            random: Random::new()?,
            enabled: AtomicBool::new(auth.is_enabled()),
            revision: AtomicU64::new(auth.revision()),
            settled: AtomicU64::new(view.applied_entry().index),
            names_of_3_4: AtomicBool::new(has_names_of_3_4(view)),
            moved: Notify::new(),
            epoch: AtomicU64::new(0),
            epochs: watch::Sender::new(()),
        })
    }

    /// Whether authentication is on.
    pub fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    /// The auth revision up to which changes of tokens are complete.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// A number that changes with every event that may revoke a permission granted before.
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Notified when the epoch changes.
    pub fn epochs(&self) -> watch::Receiver<()> {
        self.epochs.subscribe()
    }

    /// Applies the effect of an entry to the tokens. `revision` is the auth revision after the entry or a later one.
    pub fn take_effect(&self, effect: &Effect, revision: u64) {
        match (&self.tokens, effect) {
            (Tokens::Simple(tokens), Effect::TokenIssued { token, username }) => tokens.keep(token, username),
            (Tokens::Simple(tokens), Effect::UserTokensDropped { username }) => tokens.drop_user(username),
            (Tokens::Simple(tokens), Effect::AllTokensDropped) => tokens.drop_all(),
            (Tokens::Jwt { revocations, .. }, Effect::UserTokensDropped { username }) => {
                revocations.raise(username, revision)
            }
            (Tokens::Jwt { revocations, .. }, Effect::AllTokensDropped) => revocations.raise_all(revision),
            _ => {}
        }
    }

    /// The state was replaced by a received snapshot. It does not contain the tokens that were issued or revoked
    /// meanwhile, so all are dropped.
    pub fn replaced(&self, view: &StateView) {
        match &self.tokens {
            Tokens::Simple(tokens) => tokens.drop_all(),
            Tokens::Jwt { revocations, .. } => revocations.raise_all(view.auth().revision()),
            Tokens::Nothing => {}
        }
    }

    /// All effects on tokens up to this view are complete.
    pub fn settle(&self, view: &StateView) {
        let auth = view.auth();
        let revision = self.revision.swap(auth.revision(), Ordering::AcqRel);
        let enabled = self.enabled.swap(auth.is_enabled(), Ordering::AcqRel);
        self.names_of_3_4.store(has_names_of_3_4(view), Ordering::Release);
        self.settled.store(view.applied_entry().index, Ordering::Release);
        self.moved.notify_waiters();
        if (revision, enabled) != (auth.revision(), auth.is_enabled()) {
            self.epoch.fetch_add(1, Ordering::AcqRel);
            self.epochs.send_replace(());
        }
    }

    /// Resolves once the effects of the entry with this index are complete.
    pub async fn settled(&self, index: u64) {
        loop {
            let moved = self.moved.notified();
            if self.settled.load(Ordering::Acquire) >= index {
                return;
            }
            moved.await;
        }
    }

    /// Like [`Guard::find`], but waits for the entry that may issue the token.
    pub async fn find_in_time(&self, token: &str) -> Found {
        loop {
            let moved = self.moved.notified();
            match self.find(token) {
                // Some releases put the index of a later entry into the token, so it is looked up after each entry.
                Found::After(_) => moved.await,
                found => return found,
            }
        }
    }

    /// The user that a token identifies, by the current state.
    pub fn find(&self, token: &str) -> Found {
        match &self.tokens {
            Tokens::Simple(tokens) => self.find_simple(tokens, token),
            Tokens::Jwt { jwt, revocations } => match jwt.read(token) {
                Ok(claims) if claims.revision < revocations.of(&claims.user) => Found::Old,
                Ok(claims) => Found::User { name: claims.user, revision: claims.revision },
                Err(why) => {
                    logging::warn("failed to parse a JWT token", &[("error", why.to_string().into())]);
                    Found::Unknown
                }
            },
            Tokens::Nothing => Found::Unknown,
        }
    }

    /// The user to whom a token was issued. Unlike [`Guard::find`], it logs nothing and grants no permissions.
    pub fn user_of(&self, token: &str) -> Option<Arc<str>> {
        match &self.tokens {
            Tokens::Simple(tokens) => tokens.user_of(token),
            Tokens::Jwt { jwt, .. } => jwt.read(token).ok().map(|claims| claims.user),
            Tokens::Nothing => None,
        }
    }

    fn find_simple(&self, tokens: &SimpleTokens, token: &str) -> Found {
        // Read before the lookup: if the token is dropped in between, the revision is too old to be accepted.
        let revision = self.revision();
        let settled = self.settled.load(Ordering::Acquire);
        if let Some(name) = tokens.user_of(token) {
            return Found::User { name, revision };
        }
        let entry = SimpleTokens::index_in(token)
            .map(|named| auth::token_entry_index(named, self.names_of_3_4.load(Ordering::Acquire)));
        match entry {
            Some(index) if index > settled => Found::After(index),
            _ => Found::Unknown,
        }
    }

    /// Creates a token for a user whose password was verified at this auth revision. A signature takes a while.
    pub fn new_token(&self, user: &str, revision: u64) -> Result<NewToken, ClientError> {
        match &self.tokens {
            Tokens::Simple(_) => Ok(NewToken::Prefix(SimpleTokens::prefix(&self.random))),
            Tokens::Jwt { jwt, .. } => jwt.sign(user, revision).map(NewToken::Whole),
            Tokens::Nothing => Err(ClientError::AuthFailed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::TokenOptions;
    use super::*;
    use proto::etcdserverpb::*;
    use state::testing::Machine;
    use std::assert_matches;
    use std::time::Duration;

    fn issued(token: &str) -> Effect {
        Effect::TokenIssued { token: token.into(), username: "ann".into() }
    }

    #[tokio::test]
    async fn an_unknown_token_waits_for_its_entry() {
        let mut machine = Machine::empty();
        let reader = machine.state.reader();
        let options = TokenOptions { kind: TokenKind::Simple, simple_ttl: Duration::from_mins(5) };
        let guard = Guard::new(options, &reader.view()).expect("a guard");
        assert_eq!(guard.find("abc.1"), Found::After(2));
        assert_eq!(guard.find("abc"), Found::Unknown);
        let waiting = guard.settled(2);
        tokio::pin!(waiting);
        machine.put("a");
        guard.settle(&reader.view());
        assert!(futures_util::poll!(waiting.as_mut()).is_pending());
        machine.put("b");
        guard.take_effect(&issued("abc.1"), 1);
        guard.settle(&reader.view());
        waiting.await;
        assert_matches!(guard.find("abc.1"), Found::User { name, revision: 1 } if &*name == "ann");
        assert_eq!(guard.find("abd.1"), Found::Unknown);
        guard.take_effect(&Effect::UserTokensDropped { username: "ann".into() }, 1);
        assert_eq!(guard.find("abc.1"), Found::Unknown);
    }

    /// etcd 3.5.0 to 3.5.2 issue such tokens.
    #[tokio::test]
    async fn a_token_may_hold_the_index_of_a_later_entry() {
        let mut machine = Machine::empty();
        let reader = machine.state.reader();
        let options = TokenOptions { kind: TokenKind::Simple, simple_ttl: Duration::from_mins(5) };
        let guard = Guard::new(options, &reader.view()).expect("a guard");
        let waiting = guard.find_in_time("abc.1");
        tokio::pin!(waiting);
        assert!(futures_util::poll!(waiting.as_mut()).is_pending());
        machine.put("a");
        guard.take_effect(&issued("abc.0"), 1);
        guard.settle(&reader.view());
        let is_ann = |found: &Found| matches!(found, Found::User { name, revision: 1 } if &**name == "ann");
        assert_matches!(futures_util::poll!(waiting), std::task::Poll::Ready(found) if is_ann(&found));
        assert!(is_ann(&guard.find("abc.0")) && is_ann(&guard.find("abc.1")));
        assert_eq!(guard.find("abd.1"), Found::After(2));
    }

    #[test]
    fn a_received_snapshot_drops_all_tokens() {
        let mut machine = Machine::empty();
        let reader = machine.state.reader();
        let options = TokenOptions { kind: TokenKind::Simple, simple_ttl: Duration::from_mins(5) };
        let guard = Guard::new(options, &reader.view()).expect("a guard");
        guard.take_effect(&issued("abc.0"), 1);
        let user = AuthUserAddRequest {
            name: "root".into(),
            options: Some(proto::authpb::UserAddOptions { no_password: true }),
            ..Default::default()
        };
        machine.apply(InternalRaftRequest { auth_user_add: Some(user), ..Default::default() });
        guard.replaced(&reader.view());
        guard.settle(&reader.view());
        assert_eq!(guard.find("abc.0"), Found::Unknown);
        assert_eq!(guard.revision(), 2);
        assert!(!guard.is_enabled());
    }
}
