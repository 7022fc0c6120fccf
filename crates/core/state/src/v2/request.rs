//! Applies a [`V2Request`] from an entry.

use std::sync::Arc;

use proto::etcdserverpb::V2Request;

use super::error::V2Error;
use super::event::Event;
use super::ops::{DeleteScope, Expected, Ttl};
use super::path::clean;
use super::view::ListOptions;
use super::{CLUSTER_PREFIX, Tree};
use crate::members::{Attributes, parse_id};
use crate::versions::Version;

/// The response to a successful request.
#[derive(Clone, Debug, PartialEq)]
pub enum V2Response {
    /// The result of a change or a read.
    Event(Arc<Event>),
    /// SYNC: the removed nodes.
    Expired(Vec<Arc<Event>>),
    /// A member published its name and client URLs. The tree contains them; the caller has to update its membership.
    MemberAttributes { id: u64, attributes: Attributes },
    /// The cluster version was set. The tree contains it; the caller has to update its versions.
    ClusterVersion(Version),
    /// The entry has no effect: attributes of an unknown member, or an invalid value.
    Ignored,
    /// A method that no release writes: `etcdserver: unknown method`.
    UnknownMethod,
}

impl Tree {
    /// Applies the request of an entry.
    pub fn apply(&mut self, r: &V2Request) -> Result<V2Response, V2Error> {
        let expected = Expected { value: &r.prev_value, index: r.prev_index };
        let conditional = r.prev_index > 0 || !r.prev_value.is_empty();
        let ttl = ttl(r);
        let event = match r.method.as_str() {
            "POST" => self.create_in_order(&r.path, r.dir, &r.val, ttl),
            "PUT" => match r.prev_exist {
                Some(false) => self.create(&r.path, r.dir, &r.val, ttl),
                Some(true) if !conditional => self.update(&r.path, &r.val, ttl),
                _ if conditional => self.compare_and_swap(&r.path, expected, &r.val, ttl),
                _ => return self.put_plain(r, ttl),
            },
            "DELETE" if conditional => self.compare_and_delete(&r.path, expected),
            "DELETE" => self.delete(&r.path, DeleteScope { dir: r.dir, recursive: r.recursive }),
            "QGET" => {
                let listing = ListOptions { recursive: r.recursive };
                self.view.get(&r.path, listing, self.clock).map(Arc::new)
            }
            "SYNC" => return Ok(V2Response::Expired(self.expire(r.time))),
            _ => return Ok(V2Response::UnknownMethod),
        };
        event.map(V2Response::Event)
    }

    fn put_plain(&mut self, r: &V2Request, ttl: Ttl) -> Result<V2Response, V2Error> {
        if let Some(id) = attributes_owner(&r.path) {
            let Ok(attributes) = Attributes::from_json(r.val.as_bytes()) else {
                return Ok(V2Response::Ignored);
            };
            return Ok(match self.set_member_attributes(id, &attributes) {
                true => V2Response::MemberAttributes { id, attributes },
                false => V2Response::Ignored,
            });
        }
        if r.path == version_path() {
            let Ok(version) = r.val.parse() else {
                return Ok(V2Response::Ignored);
            };
            self.set_cluster_version(version);
            return Ok(V2Response::ClusterVersion(version));
        }
        self.set(&r.path, r.dir, &r.val, ttl).map(V2Response::Event)
    }
}

fn ttl(r: &V2Request) -> Ttl {
    Ttl { expires: (r.expiration != 0).then_some(r.expiration), refresh: r.refresh.unwrap_or(false) }
}

fn version_path() -> String {
    format!("{CLUSTER_PREFIX}/version")
}

/// The member whose attributes are stored at this path.
fn attributes_owner(path: &str) -> Option<u64> {
    let path = clean(path);
    let id = path.strip_prefix(CLUSTER_PREFIX)?.strip_prefix("/members/")?.strip_suffix("/attributes")?;
    if id.bytes().all(|b| b.is_ascii_hexdigit()) { parse_id(id) } else { None }
}
