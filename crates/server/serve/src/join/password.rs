//! Refuses `--enable-auth` with a password that can't be set for root. The member would run, but its cluster would stay
//! unprotected.
//!
//! If authentication is on already, the password is never set. It may then be one that an older etcd has accepted.

use super::read_password;
use crate::ConfigError;
use config::Config;
use datadir::boot::BootedMember;
use state::auth::password::BYTES_MAX;

/// For a member whose cluster is not known to have authentication on.
pub(crate) fn check(config: &Config) -> Result<(), ConfigError> {
    let own = &config.automation;
    let Some(path) = own.root_password_file.as_deref().filter(|_| own.enables_auth) else { return Ok(()) };
    match read_password(path)?.len() {
        bytes if bytes > BYTES_MAX => Err(ConfigError::LongRootPassword { path: path.to_owned(), bytes }),
        _ => Ok(()),
    }
}

/// A new member of an existing cluster has no state to judge by.
pub(crate) fn check_before_serving(config: &Config, booted: &BootedMember) -> Result<(), ConfigError> {
    let has_just_joined = !booted.remotes.is_empty();
    if has_just_joined || booted.reader.view().auth().is_enabled() { Ok(()) } else { check(config) }
}
