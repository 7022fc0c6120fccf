//! The cluster's current archive, as the directory describes it.

use std::sync::Arc;

use archive::store::{Store, StoreError};
use archive::{Archive, Error, Key};
use archivestore::KeySource;
use cli::exit::Exit;

use super::credentials::Credentials;
use super::directory::Directory;
use super::machines::Machine;

/// Stands between the first location of an archive and the time of the last restore.
const RESTORED: &str = "-restored-";
const PROBE: &str = "probe";

pub struct Backup<'a> {
    pub url: String,
    key: Option<Key>,
    credentials: Option<Credentials>,
    machines: &'a [Machine],
}

impl<'a> Backup<'a> {
    /// `None` if the cluster has no archive. The machines are needed only for one in a shared directory.
    pub fn of(directory: &Directory, machines: &'a [Machine]) -> Result<Option<Backup<'a>>, Exit> {
        let mut found = Vec::new();
        for member in &directory.members {
            found.extend(member.settings()?.archive.map(|archive| (member, archive)));
        }
        let Some((member, archive)) = found.first() else { return Ok(None) };
        if let Some((other, _)) = found.iter().find(|(_, other)| other.url != archive.url) {
            return Err(Exit::error(format!("{} and {} have different values of archive-to", member.name, other.name)));
        }
        let key = archive.key.as_ref().map(|source| match source {
            KeySource::File(path) => KeySource::File(member.local_path(path)).load(),
            KeySource::Command(_) => source.load(),
        });
        let key = key.transpose().map_err(Exit::error)?;
        Ok(Some(Backup { url: archive.url.clone(), key, credentials: Credentials::read(directory)?, machines }))
    }

    pub fn is_in_directory(directory: &Directory) -> bool {
        let urls = directory.members.iter().filter_map(|member| Some(member.settings().ok()?.archive?.url));
        urls.into_iter().any(|url| matches!(archivestore::directory_of(&url), Ok(Some(_))))
    }

    /// With the same key and credentials.
    pub fn at(&self, url: &str) -> Backup<'a> {
        Backup { url: url.to_owned(), key: self.key.clone(), credentials: self.credentials.clone(), ..*self }
    }

    /// The URL without its secrets.
    pub fn shown_url(&self) -> String {
        archivestore::display_url(&self.url)
    }

    /// Fails if a member would not start with the credentials.
    pub fn check_credentials(&self) -> Result<(), String> {
        self.credentials.as_ref().map_or(Ok(()), |credentials| credentials.check(&self.url))
    }

    pub fn has_data(&self) -> Result<bool, String> {
        archive::has_data(self.store(&self.url)?.as_ref()).map_err(|error| self.failed(&error))
    }

    pub fn open(&self) -> Result<Archive, String> {
        Archive::open(self.store(&self.url)?, self.key.clone()).map_err(|error| self.failed(&error))
    }

    /// The location at which a restored cluster has gone on.
    pub fn successor(&self) -> Result<Option<String>, String> {
        let named = archive::successor(self.store(&self.url)?.as_ref()).map_err(|error| self.failed(&error))?;
        // The manual of release 0.3.0 led to this name. Another cluster may have it too, but not with this key.
        let by_hand = with_path(&self.url, |path| format!("{path}-2"));
        let opens = || self.store(&by_hand).is_ok_and(|store| Archive::open(store, self.key.clone()).is_ok());
        Ok(named.or_else(|| (self.key.is_some() && opens()).then(|| archivestore::display_url(&by_hand))))
    }

    pub fn name_successor(&self, url: &str) -> Result<(), String> {
        let store = self.store(&self.url)?;
        archive::name_successor(store.as_ref(), &archivestore::display_url(url)).map_err(|error| self.failed(&error))
    }

    pub fn forget_successor(&self, url: &str) -> Result<(), String> {
        let store = self.store(&self.url)?;
        archive::forget_successor(store.as_ref(), &archivestore::display_url(url)).map_err(|error| self.failed(&error))
    }

    /// Why the storage refuses the members' credentials, if it answers this machine at all.
    pub fn refusal(&self) -> Option<String> {
        self.credentials.as_ref()?;
        match archive::has_data(self.store(&self.url).ok()?.as_ref()) {
            Err(Error::Store(StoreError::Refused(why))) => Some(why),
            _ => None,
        }
    }

    /// Fails unless the members could begin an archive there. Without their credentials, that can't be known.
    pub fn check_new_location(&self, url: &str) -> Result<(), String> {
        if self.credentials.is_none() && matches!(archivestore::directory_of(url), Ok(None)) {
            return Ok(());
        }
        let store = self.store(url)?;
        if archive::has_data(store.as_ref()).map_err(|error| error.to_string())? {
            return Err("it has an archive already".to_owned());
        }
        let created = store.delete(PROBE).and_then(|()| store.create(PROBE, bytes::Bytes::from_static(b"\n")));
        created.and_then(|()| store.delete(PROBE)).map_err(|error| error.to_string())
    }

    fn store(&self, url: &str) -> Result<Arc<dyn Store>, String> {
        let path = archivestore::directory_of(url).map_err(|error| error.to_string())?;
        let shares = || self.machines.iter().filter_map(|machine| machine.share(path.as_ref()?));
        // A new machine may lack the share yet.
        let filled = shares().find(|share| archive::has_data(share.as_ref()).unwrap_or(false));
        if let Some(share) = filled.or_else(|| shares().next()) {
            return Ok(share);
        }
        let opened = match &self.credentials {
            Some(credentials) => archivestore::open_with(url, &credentials.for_this_machine()),
            None => archivestore::open(url),
        };
        opened.map(archivestore::for_reading).map_err(|error| error.to_string())
    }

    fn failed(&self, error: &Error) -> String {
        format!("{}: {error}", self.shown_url())
    }
}

/// A location beside the old one. It is not inside, because somebody may delete the old archive as a whole.
pub fn next_location(url: &str, stamp: &str) -> String {
    with_path(url, |path| {
        let first = path.rsplit_once(RESTORED).filter(|(_, rest)| !rest.contains('/')).map_or(path, |(first, _)| first);
        let is_whole_bucket = first.split_once("://").is_some_and(|(_, place)| !place.contains('/'));
        format!("{first}{}{RESTORED}{stamp}", if is_whole_bucket { "/archive" } else { "" })
    })
}

fn with_path(url: &str, change: impl Fn(&str) -> String) -> String {
    let (path, options) = url.split_at(url.find('?').unwrap_or(url.len()));
    change(path.trim_end_matches('/')) + options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_location_is_beside_the_first_one_and_keeps_its_options() {
        for (url, next) in [
            ("s3://b/prod", "s3://b/prod-restored-2"),
            ("s3://b/prod-restored-1/?endpoint=http://h/", "s3://b/prod-restored-2?endpoint=http://h/"),
            ("s3://b?region=r", "s3://b/archive-restored-2?region=r"),
            ("s3://b/x-restored-1/prod", "s3://b/x-restored-1/prod-restored-2"),
            ("/mnt/etcd/prod/", "/mnt/etcd/prod-restored-2"),
            ("file:///mnt/prod", "file:///mnt/prod-restored-2"),
        ] {
            assert_eq!(next_location(url, "2"), next);
        }
    }
}
