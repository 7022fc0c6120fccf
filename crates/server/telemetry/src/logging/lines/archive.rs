//! Lines about the continuous archive.

use archive::Notice;

use crate::logging::{error, info, warn};

/// `key` is the name of the key, if the archive is encrypted.
pub fn enabled(url: &str, key: Option<String>, serves_v2: bool) {
    info("archiving is enabled", &[("url", url.into()), ("key", key.unwrap_or_else(|| "none".to_owned()).into())]);
    if serves_v2 {
        warn("the archive does not contain the keys of the v2 API; copy them with `etcdutl backup`", &[]);
    }
}

pub fn key_lost(url: &str, reason: &str) {
    let message = "the archive's key is lost; without it, nothing can be restored and this member cannot start again";
    error(message, &[("url", url.into()), ("error", reason.into())]);
}

pub fn not_shared(url: &str) {
    error(proto::calls::ARCHIVE_NOT_SHARED, &[("url", url.into())]);
}

pub fn times_not_saved(reason: &str) {
    let message = "failed to save the times of unarchived changes; after a restart they will get its time";
    warn(message, &[("error", reason.into())]);
}

pub fn notice(notice: &Notice, url: &str) {
    let url = ("url", url.into());
    match notice {
        Notice::Writing => info("started to write the archive", &[url]),
        Notice::StandingBy => info("stopped writing the archive", &[url]),
        Notice::Gap(end) => warn(
            "the log is purged or damaged where the archive ends; continuing with a full snapshot",
            &[url, ("archived-revision", end.revision.into()), ("archived-time", end.time().to_string().into())],
        ),
        Notice::Lost(cause) => error(
            "the store has lost objects of the archive; a full snapshot will follow, but earlier states may be gone",
            &[url, ("error", cause.into())],
        ),
        Notice::SnapshotArchived(snapshot) => info(
            "archived a full snapshot",
            &[
                url,
                ("revision", snapshot.position.revision.into()),
                ("size", gotext::human_bytes(snapshot.database_bytes).into()),
                ("stored-size", gotext::human_bytes(snapshot.stored_bytes).into()),
            ],
        ),
        Notice::Expired { objects } => {
            info("deleting expired objects of the archive", &[url, ("objects", (*objects).into())]);
        }
        Notice::ExpiryFailed(reason) => {
            warn("failed to delete expired objects of the archive", &[url, ("error", reason.into())]);
        }
        Notice::Failing(reason) => error("failed to archive; will keep trying", &[url, ("error", reason.into())]),
        Notice::Recovered => info("archiving works again", &[url]),
    }
}

pub fn not_flushed(reason: &str) {
    warn("stopping before the last changes were archived", &[("error", reason.into())]);
}

pub fn check_passed(url: &str, snapshots: usize) {
    info("the archive passed its check", &[("url", url.into()), ("snapshots", snapshots.into())]);
}

pub fn check_failed(url: &str, reason: &str) {
    error("the archive failed its check", &[("url", url.into()), ("error", reason.into())]);
}
