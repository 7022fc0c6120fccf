//! `migrate`

use std::path::Path;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, parse_int};
use ctl_common::{log, offline};
use datadir::restore::{self, MigrateResult, Obstacle};
use gotext::quote;
use state::Version;

const CALLER: &str = "etcdutl/migrate.rs";

cli::flags! {
    FLAGS:
    DATA_DIR: String = "data-dir", "", "data directory of a stopped member", required();
    TARGET_VERSION: String = "target-version", "", "target release as X.Y, at least 3.5", required();
    FORCE: bool = "force", "false", "migrate even if entries in the log require a newer release";
}

pub const COMMAND: Command = Command {
    name: "migrate",
    short: "Migrates the storage of a data directory to the version of another release",
    long: "Migrates the storage of a data directory to the version of another release. The member must not run.\n\n\
           A downgrade is refused while the log contains entries that the older release does not support. Before you stop\n\
           the member, let it take a snapshot, or run 'etcdctl downgrade enable'.",
    example: "  # before a downgrade from 3.6 to 3.5\n  @NAME@ migrate --data-dir default.etcd --target-version 3.5",
    flags: FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let target = target(invocation.flags.get(TARGET_VERSION)).map_err(Exit::bad_args)?;
    let dir = Path::new(invocation.flags.get(DATA_DIR));
    let migrated = offline::retry_while_locked(offline::lock_timeout(invocation), || {
        restore::migrate(offline::disk(), dir, target, invocation.flags.get(FORCE))
    });
    match migrated.map_err(offline::tool_error)? {
        MigrateResult::Unneeded => {
            let version = format!("{}.{}", target.major, target.minor);
            log::console("info", CALLER, "storage version up-to-date", &[("storage-version", version.into())]);
        }
        MigrateResult::Done { from, forced, cluster } => {
            if let Some(obstacle) = forced {
                let text = match obstacle {
                    Obstacle::LogNeeds(release) => {
                        format!("the log may contain entries that require release {release}")
                    }
                    Obstacle::UnknownTarget => {
                        format!("cannot create migration plan: version \"{target}\" is not supported")
                    }
                };
                log::console("info", CALLER, "normal migrate failed, trying with force", &[("error", text.into())]);
                // Older releases store no version.
                if target < Version::V3_6 {
                    log::console("warn", CALLER, "forcefully cleared storage version", &[]);
                } else {
                    let version = format!("{}.{}", target.major, target.minor);
                    let fields = [("storage-version", version.into())];
                    log::console("warn", CALLER, "forcefully set storage version", &fields);
                }
            }
            let fields =
                [("new-storage-version", target.to_string().into()), ("previous-version", from.to_string().into())];
            log::console("info", CALLER, "updated storage version", &fields);
            if let Some(cluster) = cluster {
                let text = "servers of the target version refuse to start with this cluster version; lower it with \
                            `etcdctl downgrade enable`";
                log::console("warn", CALLER, text, &[("cluster-version", cluster.to_string().into())]);
            }
        }
    }
    Ok(())
}

/// Parses the target version.
fn target(text: &str) -> Result<Version, String> {
    let [major, minor] = text.split('.').collect::<Vec<_>>()[..] else {
        return Err(format!("wrong target version format, expected \"X.Y\", got {}", quote(text)));
    };
    let number = |text: &str| parse_int(text, 10).map_err(|why| format!("failed to parse target version: {why}"));
    let (major, minor) = (number(major)?, number(minor)?);
    let version: Version =
        format!("{major}.{minor}.0").parse().map_err(|why| format!("failed to parse target version: {why}"))?;
    if version < Version::V3_5 {
        return Err(format!("target version {} not supported. Minimal \"3.5\"", quote(&format!("{major}.{minor}"))));
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_versions() {
        assert_eq!(target("3.6").map(|version| version.to_string()), Ok("3.6.0".into()));
        let refused = |text| target(text).expect_err(text);
        assert_eq!(refused("3"), "wrong target version format, expected \"X.Y\", got \"3\"");
        assert_eq!(refused("3.6.0"), "wrong target version format, expected \"X.Y\", got \"3.6.0\"");
        assert_eq!(refused("3.x"), "failed to parse target version: strconv.ParseInt: parsing \"x\": invalid syntax");
        assert_eq!(refused("3.4"), "target version \"3.4\" not supported. Minimal \"3.5\"");
    }
}
