//! The Accounting service.

use crate::call::admission::admit;
use activity::usage::{Accounting, ReportRequest};
use member::failure::status;
use member::handle::MemberHandle;
use proto::quoratepb::{UsageRequest, UsageResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The number of rows if the request names none.
const ROWS_DEFAULT: usize = 1000;
const ROWS_MAX: usize = 10_000;

pub struct AccountingService {
    pub handle: MemberHandle,
    pub accounting: Arc<Accounting>,
}

impl AccountingService {
    pub async fn usage(&self, request: Request<UsageRequest>) -> Result<Response<UsageResponse>, Status> {
        let handle = &self.handle;
        let credentials = admit(handle, &request)?;
        let UsageRequest { prefix, depth, limit } = request.into_inner();
        let depth = count("depth", depth)?;
        let rows_max = match count("limit", limit)? {
            0 => ROWS_DEFAULT,
            limit => limit.min(ROWS_MAX),
        };
        handle.read_index().await.map_err(status)?;
        let (key, range_end) = mvcc::prefix::range(&prefix);
        credentials.range(handle, &handle.view(), key, &range_end).await.map_err(status)?;
        let request = ReportRequest { prefix: prefix.clone(), depth, rows_max, counts_history: true };
        let report = self.accounting.clone().report(request).await?;
        // The report is of a newer view, in which the permission may be gone.
        let view = handle.view();
        credentials.range(handle, &view, key, &range_end).await.map_err(status)?;
        Ok(Response::new(UsageResponse {
            header: Some(handle.header(&view, report.revision)),
            total: Some(report.total),
            prefixes: report.rows,
            more: report.more,
            window_ms: report.window.as_micros().div_ceil(1000) as i64,
            in_namespace: false,
        }))
    }
}

fn count(name: &str, value: i64) -> Result<usize, Status> {
    usize::try_from(value).map_err(|_| Status::invalid_argument(format!("etcdserver: {name} must not be negative")))
}
