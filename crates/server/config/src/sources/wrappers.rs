//! Variables that public images and charts set for their own scripts, and whose names collide with Quorate's flags.
//! etcd ignores them, so they must not stop a member that was configured for etcd.

use crate::flags;
use crate::flags::settings::Settings;
use crate::flags::table::FLAGS;

/// The index of each such flag, and what it needs.
const SHARED: [(usize, &str); 3] = [
    (flags::CLUSTER_SIZE.index, "--join"),
    (flags::ENABLE_AUTH.index, "--root-password-file"),
    (flags::ROOT_PASSWORD_FILE.index, "--enable-auth or --join"),
];

/// The decision about these variables.
#[derive(Clone, Copy, Debug)]
pub struct WrapperVariables {
    are_ignored: bool,
    /// Whether `ETCD_ENABLE_AUTH` asks for authentication, but is ignored.
    pub ask_for_auth: bool,
}

impl WrapperVariables {
    pub fn new(variables: &[(String, String)], command_line: &Settings) -> WrapperVariables {
        let value = |index: usize| {
            let wanted = FLAGS[index].variable();
            variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| usertext::trim_env_value(value))
        };
        // An empty variable counts too: an empty `ETCD_JOIN` must not make each member a cluster of its own.
        let is_set = |index: usize| {
            let is_shared = SHARED.iter().any(|(shared, _)| *shared == index);
            command_line.given_at(index).is_some() || (!is_shared && value(index).is_some())
        };
        // The packages add `--compat-version` to a configuration that was written for etcd.
        let is_own = |index: &usize| FLAGS[*index].since == "own" && *index != flags::COMPAT_VERSION.index;
        let is_for_quorate = (0..FLAGS.len()).filter(is_own).any(is_set);
        let auth = value(flags::ENABLE_AUTH.index).unwrap_or_default().to_ascii_lowercase();
        let wants_auth = !["", "0", "f", "false", "n", "no", "off"].contains(&auth.as_str());
        // A word that the flag doesn't take, such as `yes`, is meant for a script.
        let is_auth_complete =
            ["1", "t", "true"].contains(&auth.as_str()) && value(flags::ROOT_PASSWORD_FILE.index).is_some();
        let are_ignored = !is_for_quorate && !is_auth_complete;
        WrapperVariables { are_ignored, ask_for_auth: are_ignored && wants_auth }
    }

    /// If the variable of this flag is ignored, what it would need.
    pub fn unmet_need(self, index: usize) -> Option<&'static str> {
        SHARED.iter().find(|(shared, _)| self.are_ignored && *shared == index).map(|(_, need)| *need)
    }
}
