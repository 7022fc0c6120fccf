//! An archive in object storage. One thread drives the connections; callers wait for it.
//!
//! An archive needs a write that creates an object only if it is absent, and reads and listings that show every
//! completed write. The three services document both:
//!
//! - S3 takes `If-None-Match: *` and responds with 412 if the object exists. Directory buckets list in no order.
//!   <https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html>
//!   <https://docs.aws.amazon.com/AmazonS3/latest/userguide/Welcome.html#ConsistencyModel>
//! - Google takes `x-goog-if-generation-match: 0` and responds with 412. The emulators fake-gcs-server 1.56 and
//!   gcp-storage-emulator 2026.7 lack this in the XML API, so they can't serve as tests.
//!   <https://cloud.google.com/storage/docs/generations-preconditions>
//!   <https://cloud.google.com/storage/docs/consistency>
//! - Azure takes `If-None-Match: *` and responds with 412, or with 409 `BlobAlreadyExists`. Older versions of its API
//!   can't list after a name.
//!   <https://learn.microsoft.com/rest/api/storageservices/specifying-conditional-headers-for-blob-service-operations>
//!   <https://learn.microsoft.com/azure/storage/blobs/concurrency-manage>

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;
use futures_util::{TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::failure::{Action, Refusal, RequestError, classify, no_credentials};
use crate::services::{Client, Clients};
use crate::{check_name, check_size, is_name};

/// How long a response, or its next part, may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// An upload shows no progress, so its time limit grows with its size.
const UPLOAD_BYTES_PER_SEC_MIN: u64 = 128 << 10;

/// The object with which a writer tests that the service does not overwrite.
const PROBE: &str = "conditional-write-check";
const PROBE_CONTENT: &[u8] = b"Writers of this archive check that they cannot overwrite this object.\n";

pub(crate) struct BucketStore {
    clients: Clients,
    prefix: Path,
    runtime: Handle,
    is_probed: AtomicBool,
    /// Dropping it ends the thread.
    _stop: oneshot::Sender<()>,
}

impl BucketStore {
    pub fn new(clients: Clients, prefix: &str) -> Result<BucketStore, String> {
        let prefix = Path::parse(prefix)
            .map_err(|_| "the prefix contains an empty part, \".\", \"..\" or a control character")?;
        let (stop, stopped) = oneshot::channel::<()>();
        let (started, start) = mpsc::sync_channel(1);
        // The runtime lives on its thread alone, because it must not be dropped inside another runtime.
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(runtime.handle().clone())));
                drop(runtime.block_on(stopped));
                runtime.shutdown_background();
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let thread = std::thread::Builder::new().name("archive-store".into()).spawn(run);
        let runtime = thread.and_then(|_| start.recv().map_err(std::io::Error::other)?);
        let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(BucketStore { clients, prefix, runtime, is_probed: AtomicBool::new(false), _stop: stop })
    }

    fn run<T: Send + 'static, F>(
        &self,
        action: Action,
        name: &str,
        call: impl FnOnce(Objects, String) -> F,
    ) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, RequestError>> + Send + 'static,
    {
        check_name(name)?;
        let (done, result) = mpsc::sync_channel(1);
        let client = self.clients.current();
        let call = call(Objects { client: client.objects.clone(), prefix: self.prefix.clone() }, name.to_owned());
        let credentials = fetch_credentials(client, action, name.to_owned());
        let call = credentials.err_into().and_then(|()| call);
        // The receiver waits below, so sending cannot fail.
        self.runtime.spawn(async move { drop(done.send(call.await)) });
        result
            .recv()
            .unwrap_or_else(|_| Err(StoreError::Unavailable(format!("the request for {name} was aborted")).into()))
    }

    fn put(&self, name: &str, content: &Bytes) -> Result<(), StoreError> {
        let put = || self.run(Action::Create, name, |objects, name| objects.create(name, content.clone()));
        match put() {
            Err(RequestError { refusal: Some(Refusal::WantsChecksum), .. }) => {
                self.clients.use_checksums();
                Ok(put()?)
            }
            outcome => Ok(outcome?),
        }
    }

    /// Checks that the service refuses to create an object that exists. Some S3-compatible services overwrite it, so a
    /// former writer would damage the archive there.
    fn probe(&self) -> Result<(), StoreError> {
        // the first attempt may be the one that creates the object
        for _ in 0..2 {
            match self.put(PROBE, &Bytes::from_static(PROBE_CONTENT)) {
                Ok(()) => {}
                Err(StoreError::Exists(_)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Err(StoreError::Refused("the service ignores conditional writes, which an archive needs".into()))
    }
}

impl Store for BucketStore {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        if !self.is_probed.load(Ordering::Relaxed) {
            self.probe()?;
            self.is_probed.store(true, Ordering::Relaxed);
        }
        self.put(name, &content)
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        match self.run(Action::Read, name, Objects::get) {
            // S3 answers so for a missing object if the permission to list is restricted to a prefix.
            Err(RequestError { refusal: Some(Refusal::AccessDenied), .. })
                if self.run(Action::List, name, Objects::appears_in_list) == Ok(false) =>
            {
                Err(StoreError::Missing(name.into()))
            }
            outcome => Ok(outcome?),
        }
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        let list = |objects: Objects, folder| objects.list(folder, after.map(str::to_owned));
        Ok(self.run(Action::List, folder.trim_end_matches('/'), list)?)
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        Ok(self.run(Action::Delete, name, Objects::delete)?)
    }
}

/// The objects below a prefix.
#[derive(Clone)]
struct Objects {
    client: Arc<dyn ObjectStore>,
    prefix: Path,
}

impl Objects {
    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    async fn create(self, name: String, content: Bytes) -> Result<(), RequestError> {
        let limit = RESPONSE_TIMEOUT + Duration::from_secs(content.len() as u64 / UPLOAD_BYTES_PER_SEC_MIN);
        let path = self.path(&name);
        let put = self.client.put_opts(&path, content.into(), PutMode::Create.into());
        within(limit, Action::Create, &name, put).await.map(drop)
    }

    async fn get(self, name: String) -> Result<Bytes, RequestError> {
        let response = within(RESPONSE_TIMEOUT, Action::Read, &name, self.client.get(&self.path(&name))).await?;
        check_size(&name, response.meta.size)?;
        let mut content = Vec::with_capacity(response.meta.size as usize);
        let mut body = response.into_stream();
        while let Some(part) = within(RESPONSE_TIMEOUT, Action::Read, &name, body.try_next()).await? {
            content.extend_from_slice(&part);
        }
        Ok(content.into())
    }

    /// Relies on an ordered list. The directory buckets of S3 have none, but they give permissions only for a whole bucket,
    /// so they never refuse a read and allow the list.
    async fn appears_in_list(self, name: String) -> Result<bool, RequestError> {
        let (path, before) = (self.path(&name), self.path(&name[..name.len() - 1]));
        let mut objects = self.client.list_with_offset(Some(&self.prefix), &before);
        while let Some(object) = within(RESPONSE_TIMEOUT, Action::List, &name, objects.try_next()).await? {
            if object.location >= path {
                return Ok(object.location == path);
            }
        }
        Ok(false)
    }

    /// Filters and sorts by itself: not every service can start after a name, or lists in order.
    async fn list(self, folder: String, after: Option<String>) -> Result<Vec<Listed>, RequestError> {
        let path = self.path(&folder);
        let mut objects = match after.as_deref().filter(|after| is_name(after)) {
            Some(after) => self.client.list_with_offset(Some(&path), &self.path(after)),
            None => self.client.list(Some(&path)),
        };
        let mut listed = Vec::new();
        while let Some(object) = within(RESPONSE_TIMEOUT, Action::List, &folder, objects.try_next()).await? {
            let below = object.location.as_ref().strip_prefix(path.as_ref()).filter(|below| below.starts_with('/'));
            let Some(name) = below.map(|below| format!("{folder}{below}")) else { continue };
            if is_name(&name) && after.as_ref().is_none_or(|after| name > *after) {
                listed.push(Listed { name, size_bytes: object.size });
            }
        }
        listed.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(listed)
    }

    async fn delete(self, name: String) -> Result<(), RequestError> {
        let path = self.path(&name);
        let delete = async {
            match self.client.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                other => other,
            }
        };
        within(RESPONSE_TIMEOUT, Action::Delete, &name, delete).await
    }
}

async fn fetch_credentials(client: Client, action: Action, name: String) -> Result<(), StoreError> {
    let Ok(result) = tokio::time::timeout(RESPONSE_TIMEOUT, (client.fetch_credentials)()).await else {
        let cause = format!("no credentials: the token service gives no response in {} s", RESPONSE_TIMEOUT.as_secs());
        return Err(StoreError::Unavailable(action.failed(&name, &cause)));
    };
    result.map_err(|error| no_credentials(action, &name, &error))
}

async fn within<T>(
    limit: Duration,
    action: Action,
    name: &str,
    request: impl Future<Output = object_store::Result<T>>,
) -> Result<T, RequestError> {
    match tokio::time::timeout(limit, request).await {
        Ok(result) => result.map_err(|error| classify(action, name, &error)),
        Err(_) => {
            Err(StoreError::Unavailable(action.failed(name, &format!("no response in {} s", limit.as_secs()))).into())
        }
    }
}
