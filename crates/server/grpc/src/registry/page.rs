//! Lists of instances, in pages of a bounded size.

use bytes::Bytes;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use proto::errors::ClientError;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::quoratepb::InvalidServiceKey;
use registry::{Instance, Key, check_name};
use state::StateView;
use state::auth::Access;
use state::command::Caller;

/// The size of the keys and values in a page. A page ends with the instance that exceeds it.
const PAGE_BYTES: usize = 128 << 10;

#[derive(Clone, Debug)]
pub struct PageRequest {
    /// Has been authenticated.
    user: String,
    pub range: RangeRequest,
}

#[derive(Debug, Default)]
pub struct Page {
    pub header: ResponseHeader,
    pub instances: Vec<Instance>,
    pub invalid_keys: Vec<InvalidServiceKey>,
    /// The last key, if more follow.
    pub next: Bytes,
}

/// The name of a service or the ID of an instance breaks the rules of the registry.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidName(String);

impl PageRequest {
    pub fn new(user: String, service: &str, id: &str) -> Result<PageRequest, InvalidName> {
        if !service.is_empty() || !id.is_empty() {
            check_name("service name", service).map_err(InvalidName)?;
        }
        if !id.is_empty() {
            check_name("instance ID", id).map_err(InvalidName)?;
        }
        let (key, range_end) = registry::key_range(service, id);
        Ok(PageRequest {
            user,
            range: RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() },
        })
    }

    /// Reads from this member's state.
    pub async fn read(&self, handle: &MemberHandle, after: Bytes) -> Result<Page, Failure> {
        let (request, view) = (self.clone(), handle.view());
        let header = handle.header(&view, view.revision());
        Ok(Page { header, ..on_reader_thread(move || request.read_view(&view, &after)).await?? })
    }

    /// A list of all services leaves out what the user may not read. Any other needs the permission for all of it.
    /// Returns whether the user has that.
    pub fn permit(&self, view: &StateView) -> Result<bool, Failure> {
        let may_read_all = self.may_read(view, &self.range.key, &self.range.range_end);
        if may_read_all || self.range.key == registry::PREFIX {
            Ok(may_read_all)
        } else {
            Err(ClientError::PermissionDenied.into())
        }
    }

    fn may_read(&self, view: &StateView, key: &[u8], end: &[u8]) -> bool {
        let caller = Caller { username: self.user.clone(), auth_revision: view.auth().revision() };
        view.auth().check_range(&caller, Access::Read, key, end).is_ok()
    }

    fn read_view(&self, view: &StateView, after: &[u8]) -> Result<Page, Failure> {
        let (RangeRequest { key: first, range_end, .. }, may_read_all) = (&self.range, self.permit(view)?);
        let start = if range_end.is_empty() { first } else { after.max(first) };
        let (mut page, mut bytes, mut last) = (Page::default(), 0, after);
        for (key, _) in view
            .kv()
            .keys(start, range_end)
            .filter(|(key, _)| *key > after && (may_read_all || self.may_read(view, key, b"")))
        {
            if bytes > PAGE_BYTES {
                return Ok(Page { next: Bytes::copy_from_slice(last), ..page });
            }
            let Some(pair) = view.kv().get_kv(key, 0)? else { continue };
            (bytes, last) = (bytes + key.len() + pair.value.len(), key);
            let read = Key::parse(key).and_then(|key| match key {
                Key::Instance(id) => Instance::read(&id, &pair.value, pair.mod_revision, pair.lease).map(Some),
                Key::Heartbeat(_) => Ok(None),
            });
            match read {
                Ok(instance) => page.instances.extend(instance),
                Err(error) => page.invalid_keys.push(InvalidServiceKey { key: Bytes::copy_from_slice(key), error }),
            }
        }
        Ok(page)
    }
}
