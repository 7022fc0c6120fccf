//! Reads a member's metrics.

use crate::{BoxError, grpc};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The value of a metric without labels, from the member that serves HTTP at this URL.
pub async fn read(url: &str, name: &str) -> Result<f64, BoxError> {
    let mut socket = grpc::dial(url, b"http/1.1").await?;
    // With 1.1 the page may come in chunks, which split lines.
    socket.write_all(b"GET /metrics HTTP/1.0\r\nHost: bench\r\n\r\n").await?;
    let mut page = String::new();
    socket.read_to_string(&mut page).await?;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.ok_or_else(|| format!("there is no metric {name}"))?.trim().parse()?)
}
