//! A resolver for a process that runs for long. It follows changes of the hosts file and of `resolv.conf`, as glibc does.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::Mutex;

use crate::stub_resolver::{HOSTS, LookupError, RESOLV_CONF, StubResolver};

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The inode, the length and the time of the last change of each file.
type Stamps = [Option<(u64, u64, i64, i64)>; 2];

pub struct SystemResolver(Mutex<Loaded>);

struct Loaded {
    resolver: Arc<StubResolver>,
    stamps: Stamps,
    looked_at: Instant,
}

impl SystemResolver {
    pub fn new() -> Result<SystemResolver, LookupError> {
        let stamps = stamps();
        let resolver = Arc::new(StubResolver::system()?);
        Ok(SystemResolver(Mutex::new(Loaded { resolver, stamps, looked_at: Instant::now() })))
    }

    pub fn current(&self) -> Arc<StubResolver> {
        let mut loaded = self.0.lock();
        if loaded.looked_at.elapsed() >= LOOK_INTERVAL {
            loaded.looked_at = Instant::now();
            let stamps = stamps();
            // Invalid files leave the last valid ones in use.
            if std::mem::replace(&mut loaded.stamps, stamps) != stamps
                && let Ok(resolver) = StubResolver::system()
            {
                loaded.resolver = Arc::new(resolver);
            }
        }
        loaded.resolver.clone()
    }
}

fn stamps() -> Stamps {
    let stamp = |file: std::fs::Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    [HOSTS, RESOLV_CONF].map(|path| std::fs::metadata(path).ok().map(stamp))
}
