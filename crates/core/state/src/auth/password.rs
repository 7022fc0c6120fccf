//! Password hashing with bcrypt.
//!
//! Usually the member that proposes a password hashes it. Releases up to 3.4 propose the plain password, and each of
//! their members hashes it with its own salt; here the salt is derived from the entry, so that all members store the
//! same hash. Hashing takes about 50 ms, so the applier runs a [`HashJob`] on another thread and passes the hash to
//! [`crate::State::set_password_hash`] before it applies the entry.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::errors::ClientError;
use proto::raftpb;

use super::User;
use crate::command::{AuthCommand, Command, decode};

/// The bcrypt cost for plain passwords in entries.
pub const COST_DEFAULT: u32 = 10;
/// The longest password that bcrypt supports.
pub const BYTES_MAX: usize = 72;

/// A plain password in an entry, to be hashed before the entry is applied.
#[derive(Clone, PartialEq, Eq)]
pub struct HashJob {
    pub index: u64,
    id: u64,
    password: String,
}

impl std::fmt::Debug for HashJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HashJob {{ index: {} }}", self.index)
    }
}

impl HashJob {
    /// The job for an entry with a plain password.
    pub fn of(entry: &raftpb::Entry) -> Option<HashJob> {
        let decoded = decode(entry).ok()?;
        let Command::Auth(command) = decoded.command else {
            return None;
        };
        HashJob::new(entry.index, decoded.id, &command)
    }

    pub(crate) fn new(index: u64, id: u64, command: &AuthCommand) -> Option<HashJob> {
        let password = plain_password(command)?.to_owned();
        Some(HashJob { index, id, password })
    }

    /// Computes the hash; slow by design. Returns an empty text if bcrypt does not support the password, which apply
    /// then refuses.
    pub fn run(&self) -> String {
        hash_with_salt(&self.password, salt(self.id, self.index)).unwrap_or_default()
    }
}

/// The plain password in an auth request without a hash.
fn plain_password(command: &AuthCommand) -> Option<&str> {
    let (password, hashed) = match command {
        AuthCommand::UserAdd(add) if !add.options.is_some_and(|o| o.no_password) => {
            (&add.password, &add.hashed_password)
        }
        AuthCommand::UserChangePassword(change) => (&change.password, &change.hashed_password),
        _ => return None,
    };
    (!password.is_empty() && hashed.is_empty()).then_some(password)
}

/// A salt that is the same on every member: the request's id and the entry's index.
fn salt(id: u64, index: u64) -> [u8; 16] {
    let mut salt = [0; 16];
    salt[..8].copy_from_slice(&id.to_be_bytes());
    salt[8..].copy_from_slice(&index.to_be_bytes());
    salt
}

fn hash_with_salt(password: &str, salt: [u8; 16]) -> Option<String> {
    if password.len() > BYTES_MAX {
        return None;
    }
    bcrypt::hash_with_salt(password, COST_DEFAULT, salt)
        .ok()
        .map(|parts| parts.format_for_version(bcrypt::Version::TwoA))
}

/// The value of `hashedPassword` in a proposal: the bcrypt hash in base64. The caller supplies a random salt.
pub fn hash_for_entry(password: &str, cost: u32, salt: [u8; 16]) -> Result<String, ClientError> {
    if password.len() > BYTES_MAX {
        return Err(ClientError::PasswordTooLong);
    }
    let parts = bcrypt::hash_with_salt(password, cost, salt).map_err(|_| ClientError::AuthFailed)?;
    Ok(STANDARD.encode(parts.format_for_version(bcrypt::Version::TwoA)))
}

/// The user's stored hash in the form of [`hash_for_entry`], if it matches this password and this cost. Slow by design.
pub fn unchanged_hash_for_entry(user: &User, password: &str, cost: u32) -> Option<String> {
    let parts: bcrypt::HashParts = std::str::from_utf8(&user.stored.password).ok()?.parse().ok()?;
    let is_unchanged = parts.get_cost() == cost && password.len() <= BYTES_MAX && verify(user, password).is_ok();
    is_unchanged.then(|| STANDARD.encode(&user.stored.password))
}

/// Whether a login without a password would match this one. bcrypt repeats a password with a NUL after it, so NULs alone count
/// as nothing.
pub fn is_empty(password: &str) -> bool {
    password.bytes().all(|byte| byte == 0)
}

/// Whether a `hashedPassword` is that of the empty password. Slow by design.
pub fn is_hash_of_empty(hashed: &str) -> bool {
    let user = |hash: Vec<u8>| User::new(proto::authpb::User { password: hash.into(), ..Default::default() });
    from_entry(hashed).is_some_and(|hash| verify(&user(hash), "").is_ok())
}

/// Decodes `hashedPassword`; `None` if it is not valid base64.
pub(crate) fn from_entry(hashed: &str) -> Option<Vec<u8>> {
    STANDARD.decode(hashed).ok()
}

/// Verifies a user's password. Slow by design: never call it on a thread that serves clients.
pub fn verify(user: &User, password: &str) -> Result<(), ClientError> {
    if user.has_no_password() {
        return Err(ClientError::NoPasswordUser);
    }
    let stored = std::str::from_utf8(&user.stored.password).map_err(|_| ClientError::AuthFailed)?;
    match bcrypt::verify(password, stored) {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => Err(ClientError::AuthFailed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{authpb, etcdserverpb as pb};

    fn entry(index: u64, password: &str, hashed: &str) -> raftpb::Entry {
        use prost::Message;
        let add = pb::AuthUserAddRequest {
            name: "u".into(),
            password: password.into(),
            hashed_password: hashed.into(),
            ..Default::default()
        };
        let header = Some(pb::RequestHeader { id: 3, ..Default::default() });
        let r = pb::InternalRaftRequest { header, auth_user_add: Some(add), ..Default::default() };
        raftpb::Entry { index, term: 1, entry_type: 0, data: r.encode_to_vec().into() }
    }

    #[test]
    fn plain_passwords_are_hashed_alike_everywhere() {
        let job = HashJob::of(&entry(5, "secret", "")).unwrap();
        let text = job.run();
        assert_eq!(text, HashJob::of(&entry(5, "secret", "")).unwrap().run());
        assert_ne!(text, HashJob::of(&entry(6, "secret", "")).unwrap().run());
        assert_eq!(HashJob::of(&entry(5, "", "x")), None);
        let user = User::new(authpb::User { password: text.into_bytes().into(), ..Default::default() });
        assert_eq!(verify(&user, "secret"), Ok(()));
        assert_eq!(verify(&user, "other"), Err(ClientError::AuthFailed));
    }

    #[test]
    fn a_password_is_empty_exactly_if_a_login_without_one_matches_it() {
        for (password, expected) in [("", true), ("\0", true), ("\0\0", true), (" ", false), ("\0a", false)] {
            let hashed = hash_for_entry(password, 4, [0; 16]).unwrap();
            assert_eq!((is_empty(password), is_hash_of_empty(&hashed)), (expected, expected), "{password:?}");
        }
    }

    #[test]
    fn long_passwords_are_refused_before_the_proposal() {
        assert_eq!(hash_for_entry(&"x".repeat(73), 4, [0; 16]), Err(ClientError::PasswordTooLong));
        assert!(from_entry(&hash_for_entry(&"x".repeat(72), 4, [0; 16]).unwrap()).unwrap().starts_with(b"$2a$04$"));
    }
}
