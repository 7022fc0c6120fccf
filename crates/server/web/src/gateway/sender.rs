//! The sender of a call over HTTP, and the audit line of such a call if it reaches no service of this member.

use crate::peer_of;
use access::Credentials;
use access::connection::{GatewayName, common_name};
use activity::describe::Rpc;
use activity::{Ending, Observed, Origin};
use axum::http::{Extensions, HeaderMap};
use bytes::Bytes;
use grpc::Services;
use httpserver::ConnectionState;
use proto::calls::Method;
use std::sync::Arc;
use tonic::Status;

#[derive(Clone)]
pub struct Sender {
    pub peer: Arc<ConnectionState>,
    pub name: Option<GatewayName>,
}

impl Sender {
    pub fn of(extensions: &Extensions) -> Sender {
        Sender { peer: peer_of(extensions), name: common_name(extensions).map(GatewayName) }
    }

    /// Queues the line. The result resolves when the response may leave. `request` is the encoded message, if known.
    pub(super) fn log(
        &self,
        services: &Arc<Services>,
        headers: &HeaderMap,
        (method, request): (Method, Option<Bytes>),
        error: Option<&Status>,
    ) -> impl Future<Output = ()> + use<> {
        let (recorder, rpc) = (services.recorder(), Rpc::of(method));
        let receipt = recorder.activity.audit_log.as_ref().and_then(|_| {
            let mut extensions = Extensions::new();
            self.name.clone().map(|name| extensions.insert(name));
            let (credentials, certificate) = (Credentials::presented(headers, &extensions), common_name(&extensions));
            let origin = Origin { interface: "json", credentials, certificate, address: self.peer.remote };
            let observed = Observed::begin(recorder, origin, rpc.name, rpc.kind);
            // Such a call changes nothing here, so there is nothing to stop.
            let _admitted = request.map(|request| observed.admit(rpc.request(request)));
            observed.log(&error.map_or_else(Ending::ok, Ending::of_status))
        });
        async move {
            if let Some(receipt) = receipt {
                let _written = receipt.wait().await;
            }
        }
    }
}
