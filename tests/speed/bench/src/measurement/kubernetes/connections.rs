//! The connections of the API servers. Each has a client for each kind of object, and each client has a connection to every
//! member. A client calls the connected members in turn, as Go's client does.

use super::{API_SERVERS, CLIENTS};
use crate::BoxError;
use crate::grpc::{Connection, Route};
use crate::measurement::bulk;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{TxnRequest, TxnResponse};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// One client of one API server.
#[derive(Clone, Copy, Debug)]
pub struct ClientId {
    pub api_server: usize,
    pub client: usize,
}

pub struct Connections {
    /// For each member, the links of all clients; none while the member is down.
    members: RefCell<Vec<Vec<Rc<Link>>>>,
    kills: Cell<usize>,
}

/// The connection of a client to one process of a member.
pub struct Link {
    pub connection: Connection,
    txn: Route,
    is_killed: Cell<bool>,
}

impl Connections {
    pub fn new(members: usize) -> Connections {
        Connections { members: RefCell::new(vec![Vec::new(); members]), kills: Cell::new(0) }
    }

    pub async fn connect(&self, member: usize, url: &str) -> Result<(), BoxError> {
        let mut links = Vec::new();
        for _ in 0..API_SERVERS * CLIENTS {
            let connection = Connection::open_buffered(url).await?;
            let txn = connection.route("/etcdserverpb.KV/Txn")?;
            links.push(Rc::new(Link { connection, txn, is_killed: Cell::new(false) }));
        }
        self.members.borrow_mut()[member] = links;
        Ok(())
    }

    /// Must precede the kill of a member. It gets no further calls, and its open calls may fail.
    pub fn expect_kill(&self, member: usize) {
        self.members.borrow_mut()[member].drain(..).for_each(|link| link.is_killed.set(true));
        self.kills.set(self.kills.get() + 1);
    }

    /// The number of kills so far.
    pub fn kills(&self) -> usize {
        self.kills.get()
    }

    /// The link for a client's call with this number; `None` if all members are down.
    pub fn link(&self, id: ClientId, call: usize) -> Option<Rc<Link>> {
        let members = self.members.borrow();
        let mut connected = members.iter().filter(|links| !links.is_empty());
        let turn = call.checked_rem(connected.clone().count())?;
        Some(connected.nth(turn)?[id.api_server * CLIENTS + id.client].clone())
    }

    pub fn connected_members(&self) -> Vec<usize> {
        let members = self.members.borrow();
        (0..members.len()).filter(|member| !members[*member].is_empty()).collect()
    }
}

impl Link {
    pub fn is_killed(&self) -> bool {
        self.is_killed.get()
    }

    pub async fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, BoxError> {
        Ok(TxnResponse::decode(self.connection.call(&self.txn, request).await?)?)
    }
}

/// Makes one call on a new connection. `method` lacks the package.
pub async fn call(url: &str, method: &str, request: &impl Message) -> Result<Bytes, BoxError> {
    bulk::call(&Connection::open(url).await?, method, request).await
}
