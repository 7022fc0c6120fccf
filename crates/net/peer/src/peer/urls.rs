//! The choice among the URLs of a peer.

use crate::wire::PeerUrl;

/// The URLs of a peer. One of them is used until it fails.
#[derive(Clone, Debug, Default)]
pub(crate) struct Urls {
    urls: Vec<PeerUrl>,
    current: usize,
}

impl Urls {
    /// Parses the URLs, and logs the invalid ones.
    pub fn new(id: u64, texts: &[String]) -> Urls {
        let mut urls = Vec::with_capacity(texts.len());
        for text in texts {
            match PeerUrl::parse(text) {
                Ok(url) => urls.push(url),
                Err(error) => {
                    tracing::warn!("remote-peer-id" = %format!("{id:x}"), %error, "ignored an invalid peer URL")
                }
            }
        }
        Urls { urls, current: 0 }
    }

    /// Replaces the URLs. Returns whether they have changed.
    pub fn update(&mut self, other: Urls) -> bool {
        let changed = self.urls != other.urls;
        if changed {
            *self = other;
        }
        changed
    }

    /// All URLs, as log messages contain them.
    pub fn to_strings(&self) -> Vec<String> {
        self.urls.iter().map(ToString::to_string).collect()
    }

    /// The URL to use.
    pub fn current(&self) -> Option<PeerUrl> {
        self.urls.get(self.current).cloned()
    }

    /// Switches to the next URL, unless `url` was already replaced.
    pub fn mark_failed(&mut self, url: &PeerUrl) {
        if self.urls.get(self.current) == Some(url) {
            self.current = (self.current + 1) % self.urls.len();
        }
    }

    pub fn count(&self) -> usize {
        self.urls.len()
    }

    /// All URLs, starting with the current one.
    pub fn all(&self) -> Vec<PeerUrl> {
        let (before, from) = self.urls.split_at(self.current.min(self.urls.len()));
        from.iter().chain(before).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_url_is_replaced_by_the_next() {
        let texts: Vec<String> = ["http://a:1", "nonsense", "http://b:1"].map(str::to_owned).to_vec();
        let mut urls = Urls::new(1, &texts);
        let first = urls.current().unwrap();
        urls.mark_failed(&first);
        urls.mark_failed(&first);
        assert_eq!(urls.current().unwrap().authority, "b:1");
        assert_eq!(urls.all().iter().map(|url| url.authority.as_str()).collect::<Vec<_>>(), ["b:1", "a:1"]);
        assert!(!urls.update(Urls::new(1, &texts)));
        assert!(urls.update(Urls::new(1, &texts[..1])));
        assert_eq!(urls.current(), Some(first.clone()));
        urls.mark_failed(&first);
        assert_eq!(urls.current(), Some(first));
        assert_eq!(Urls::new(1, &[]).current(), None);
    }
}
