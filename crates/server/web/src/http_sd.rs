//! The instances of services as the list that Prometheus' `http_sd` reads. It is sent page by page, from this member's
//! state, so it needs neither a leader nor memory for the whole list.

use activity::describe::{Description, service_keys};
use axum::body::{Body, Bytes};
use axum::extract::{Query, Request};
use axum::http::{Method, Response, StatusCode, Uri};
use futures_util::stream::{self, StreamExt};
use grpc::registry::{Page, PageRequest};
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::calls::Privilege;
use proto::errors::ClientError;
use registry::Instance;
use serde::Deserialize;

use super::v2::authorized_user;
use super::{Finite, method_not_allowed_but, plain_text, with_type};

pub const PATH: &str = "/v3/quorate/service/http_sd";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Parameters {
    service: Option<String>,
    tag: Option<String>,
    /// Also the instances that are not healthy.
    all: bool,
}

#[derive(Clone)]
pub struct HttpSd(MemberHandle);

struct List {
    handle: MemberHandle,
    request: PageRequest,
    parameters: Parameters,
    has_items: bool,
}

impl HttpSd {
    pub fn new(handle: &MemberHandle) -> HttpSd {
        HttpSd(handle.clone())
    }

    pub async fn serve(&self, request: Request) -> Response<Body> {
        if request.method() != Method::GET {
            return method_not_allowed_but("GET");
        }
        let (parts, _) = request.into_parts();
        let Some(user) = authorized_user(&self.0, Privilege::AnyUser, &parts).await else {
            return plain_text(StatusCode::UNAUTHORIZED, "Insufficient credentials");
        };
        let parsed = Query::<Parameters>::try_from_uri(&parts.uri).map_err(|error| error.body_text());
        let parsed = parsed.and_then(|Query(given)| {
            // An unset variable must not mean all services, or no instance.
            if [&given.service, &given.tag].iter().any(|value| value.as_deref() == Some("")) {
                return Err("`service` and `tag` must not be empty".to_owned());
            }
            Ok((PageRequest::new(user, given.service.as_deref().unwrap_or_default(), "")?, given))
        });
        let mut list = match parsed {
            Ok((request, parameters)) => List { handle: self.0.clone(), request, parameters, has_items: false },
            Err(why) => return plain_text(StatusCode::BAD_REQUEST, &why),
        };
        let (first, next) = match list.piece(Bytes::new()).await {
            Ok(read) => read,
            Err(denied @ Failure::Client(ClientError::PermissionDenied)) => {
                return plain_text(StatusCode::FORBIDDEN, &denied.to_string());
            }
            Err(failure) => return plain_text(StatusCode::SERVICE_UNAVAILABLE, &failure.to_string()),
        };
        // An error aborts the response, and Prometheus keeps its last list.
        let rest = stream::try_unfold((list, next), async |(mut list, after): (List, Bytes)| {
            if after.is_empty() {
                return Ok::<_, Failure>(None);
            }
            list.piece(after).await.map(|(piece, next)| Some((piece, (list, next))))
        });
        let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
        let mut response = with_type(StatusCode::OK, "application/json", body);
        response.extensions_mut().insert(Finite);
        response
    }
}

impl List {
    /// The text of a page, and where the next one begins.
    async fn piece(&mut self, after: Bytes) -> Result<(String, Bytes), Failure> {
        let mut text = String::from(if after.is_empty() { "[" } else { "" });
        let Page { instances, next, .. } = self.request.read(&self.handle, after).await?;
        let Parameters { tag, all, .. } = &self.parameters;
        let is_wanted = |instance: &&Instance| {
            (*all || instance.is_healthy()) && tag.as_ref().is_none_or(|tag| instance.record.tags.contains(tag))
        };
        for instance in instances.iter().filter(is_wanted) {
            text += if std::mem::replace(&mut self.has_items, true) { ",\n" } else { "" };
            text += &registry::prometheus::target_group(instance).to_string();
        }
        Ok((text + if next.is_empty() { "]\n" } else { "" }, next))
    }
}

/// For the audit log.
pub fn describe(uri: &Uri) -> Description {
    let mut description = Description::of_kind(audit::Kind::Read);
    description.request.keys = service_keys("get", &super::parameters(uri, "service").concat(), "");
    description
}
