//! The Search service. A call searches one page, in short steps on the threads for large ranges. So callers take turns,
//! and if a caller goes away, its work ends after the current step.

mod page;
mod pattern;

use self::page::Page;
use crate::call::admission::admit;
use crate::handlers::peer_of;
use crate::kv::throttle::Origin;
use admission::request::KvRequest;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::etcdserverpb::RangeRequest;
use proto::quoratepb::{SearchRequest, SearchResponse};
use std::time::{Duration, Instant};
use tonic::{Code, Request, Response, Status};

/// How long a step keeps its thread, give or take one value.
const STEP_TIME: Duration = Duration::from_millis(2);
/// No step begins later than this after the first, so that callers soon see the first hits.
const PAGE_TIME: Duration = Duration::from_millis(100);

pub struct SearchService {
    pub handle: MemberHandle,
}

impl SearchService {
    pub async fn search(&self, request: Request<SearchRequest>) -> Result<Response<SearchResponse>, Status> {
        let (credentials, peer) = (admit(&self.handle, &request)?, peer_of(&request));
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer };
        let request = request.into_inner();
        let (key, range_end) = request.range();
        let range = RangeRequest { key, range_end, ..RangeRequest::default() };
        Ok(Response::new(search_page(origin, &range, request).await?))
    }
}

async fn search_page(
    origin: Origin<'_>,
    range: &RangeRequest,
    request: SearchRequest,
) -> Result<SearchResponse, Failure> {
    let Origin { handle, credentials, .. } = origin;
    let admitted = origin.pass_limits(Some(KvRequest::Range(range))).await?;
    origin.read_index().await?;
    // A caller without permission must not wait for memory, nor have its pattern compiled.
    credentials.range(handle, &handle.view(), &range.key, &range.range_end).await?;
    let memory = origin.reserve(page::MEMORY_BYTES).await?;
    let readers = &handle.overload().readers;
    let caller = origin.caller();
    let mut page = readers.run(&caller, move || Page::new(&request, memory).map(Box::new)).await??;
    let began = Instant::now();
    loop {
        // No view outlasts its step, so a search keeps no old pages in use.
        let view = handle.view();
        credentials.range(handle, &view, &range.key, &range.range_end).await?;
        let keys = view.kv().clone();
        let step = move || {
            let began = Instant::now();
            page.step(&keys, || began.elapsed() >= STEP_TIME).map(|bytes| (page, bytes))
        };
        let bytes;
        (page, bytes) = readers.run(&caller, step).await??;
        admitted.count_read(|| bytes);
        if page.is_complete() || began.elapsed() >= PAGE_TIME {
            return Ok(page.into_response(handle.header(&view, view.revision())));
        }
    }
}

fn invalid(reason: impl std::fmt::Display) -> Failure {
    Failure::Refused(Code::InvalidArgument, format!("etcdserver: {reason}"))
}
