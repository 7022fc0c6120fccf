//! Requests that wait for memory before their calls begin. They take much less of it than a call.

use http2::Request;
use memory_budget::Account;
use std::collections::BTreeMap;

/// A request, with the data that arrived after its head.
struct Held(Box<Request>, Vec<u8>);

impl Held {
    fn bytes(&self) -> usize {
        self.0.body.len() + self.1.len()
    }
}

pub(crate) struct HeldRequests {
    /// By stream, and so in the order of their arrival.
    requests: BTreeMap<u32, Held>,
    /// The size of their bodies. The connection counts the heads.
    pub bytes: usize,
    /// The number of requests whose bodies have not ended.
    pub incomplete: usize,
    account: Account,
}

impl HeldRequests {
    pub fn new(account: &Account) -> HeldRequests {
        HeldRequests { requests: BTreeMap::new(), bytes: 0, incomplete: 0, account: account.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub fn push(&mut self, mut request: Box<Request>) {
        // The body is a part of a read buffer, all of which it would keep without being charged for it.
        request.body = bytes::Bytes::copy_from_slice(&request.body);
        self.bytes += request.body.len();
        self.incomplete += usize::from(!request.is_complete);
        self.account.waiting().add(1);
        self.requests.insert(request.stream, Held(request, Vec::new()));
    }

    /// Returns false if the stream has no request here.
    pub fn add_data(&mut self, stream: u32, data: &[u8], is_complete: bool) -> bool {
        let Some(Held(request, rest)) = self.requests.get_mut(&stream) else { return false };
        // Only the length is charged, so the capacity must not double.
        if rest.capacity() - rest.len() < data.len() {
            rest.reserve_exact(data.len().max(rest.len() / 8));
        }
        rest.extend_from_slice(data);
        self.incomplete -= usize::from(is_complete && !request.is_complete);
        request.is_complete |= is_complete;
        self.bytes += data.len();
        true
    }

    pub fn remove(&mut self, stream: u32) -> Option<Request> {
        let held = self.requests.remove(&stream)?;
        self.bytes -= held.bytes();
        self.incomplete -= usize::from(!held.0.is_complete);
        self.account.waiting().remove(1);
        let Held(mut request, rest) = held;
        if !rest.is_empty() {
            request.body = [&request.body[..], &rest].concat().into();
        }
        Some(*request)
    }

    pub fn pop_first(&mut self) -> Option<Request> {
        self.remove(*self.requests.first_key_value()?.0)
    }
}

impl Drop for HeldRequests {
    fn drop(&mut self) {
        self.account.waiting().remove(self.requests.len());
    }
}
