//! Checks whether the password with which this member would rejoin is still root's password.

use config::Config;
use member::context::MemberContext;
use runtime::latest::Background;
use state::auth::{ROOT, User, password};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

pub struct JoinPassword {
    /// `None` if the member does not join with a password.
    file: Option<PathBuf>,
    hasher: RandomState,
    verdict: Background<Option<Verdict>>,
}

#[derive(Clone, Copy)]
struct Verdict {
    /// A hash of the two passwords. bcrypt is slow, so it runs again only if one of them has changed.
    fingerprint: u64,
    is_stale: bool,
}

impl JoinPassword {
    pub fn new(config: &Config) -> JoinPassword {
        let joins = !config.automation.join_urls.is_empty();
        // A pipe can be read only once.
        let file = config.automation.root_password_file.clone().filter(|path| joins && path.is_file());
        JoinPassword { file, hasher: RandomState::new(), verdict: Background::default() }
    }

    pub async fn is_stale(&self, member: &MemberContext) -> bool {
        let auth = member.view().auth().clone();
        let root = auth.user(ROOT).filter(|_| auth.is_enabled());
        let Some((file, root)) = self.file.clone().zip(root.cloned()) else { return false };
        let (hasher, last) = (self.hasher.clone(), self.verdict.last());
        self.verdict.refresh(move || judge(&file, &root, &hasher, last)).await.is_some_and(|verdict| verdict.is_stale)
    }
}

/// A file that can't be read has a finding of its own.
fn judge(file: &Path, root: &User, hasher: &RandomState, last: Option<Verdict>) -> Option<Verdict> {
    let given = cli::read_password_file("root-password-file", file).ok()?;
    let fingerprint = hasher.hash_one((&root.stored.password, &given));
    let unchanged = last.filter(|last| last.fingerprint == fingerprint);
    Some(unchanged.unwrap_or_else(|| Verdict { fingerprint, is_stale: password::verify(root, &given).is_err() }))
}
