//! Authentication: tokens, passwords, and what this member caches of both. Nothing here is replicated; users, roles and
//! permissions are part of the crate `state`.
//!
//! The applier reports changes ([`Guard::take_effect`], [`Guard::settle`]); client threads look up callers.

mod check_times;
mod error;
mod guard;
mod jwt;
mod options;
mod password_cache;
mod passwords;
pub mod random;
mod revocations;
mod shared_by_key;
mod simple;

pub use error::TokenOptionsError;
pub use guard::{Found, Guard, NewToken};
pub use options::{TokenKind, TokenOptions};
pub use passwords::{Login, Passwords};

/// The first bytes of a token's hash. Log lines identify tokens by it without revealing them.
pub fn fingerprint(token: &[u8]) -> String {
    use sha2::{Digest, Sha256};
    data_encoding::HEXLOWER.encode(&Sha256::digest(token)[..8])
}

/// The bcrypt cost for `--bcrypt-cost`: the default if bcrypt does not support the given one.
pub fn bcrypt_cost(given: u64) -> u32 {
    let known = u32::try_from(given).ok().filter(|cost| (COST_MIN..=COST_MAX).contains(cost));
    known.unwrap_or_else(|| {
        let fields = [
            ("min-cost", COST_MIN.into()),
            ("max-cost", COST_MAX.into()),
            ("default-cost", COST_DEFAULT.into()),
            ("given-cost", given.into()),
        ];
        telemetry::logging::warn("use default bcrypt cost instead of the invalid given cost", &fields);
        COST_DEFAULT
    })
}

const COST_MIN: u32 = 4;
const COST_MAX: u32 = 31;
const COST_DEFAULT: u32 = state::auth::password::COST_DEFAULT;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_bcrypt_costs_become_the_default() {
        let costs = [0, 3, 4, 12, 31, 32, u64::MAX].map(bcrypt_cost);
        assert_eq!(costs, [10, 10, 4, 12, 31, 10, 10]);
    }

    #[test]
    fn a_fingerprint_does_not_show_the_token() {
        let text = fingerprint(b"abcdefghijklmnop.7");
        assert_eq!(text.len(), 16);
        assert_ne!(text, fingerprint(b"abcdefghijklmnop.8"));
    }
}
