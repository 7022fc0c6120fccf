//! Reads the memory usage of an endpoint from its metrics.

use client::http1;

use crate::context::Context;

const NAME: &str = "process_resident_memory_bytes";

/// The resident memory of the first endpoint in bytes.
pub async fn resident_bytes(ctx: &Context) -> Result<f64, String> {
    let endpoint = ctx.endpoints().first().map(|endpoint| endpoint.trim()).unwrap_or_default();
    let page = tokio::time::timeout_at(ctx.deadline(), page(ctx, endpoint)).await;
    let page = page.map_err(|_| "context deadline exceeded".to_owned())??;
    value_in(&page).ok_or_else(|| format!("{NAME} is not among the metrics of {endpoint}"))
}

fn value_in(page: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(NAME)?.strip_prefix(' ')?.trim().parse().ok())
}

async fn page(ctx: &Context, endpoint: &str) -> Result<String, String> {
    let connector = ctx.http_connector().map_err(|exit| exit.message.unwrap_or_default())?;
    let page = http1::page(endpoint, "/metrics", connector.as_ref()).await.map_err(|fault| fault.text)?;
    Ok(String::from_utf8_lossy(page.body()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::value_in;

    #[test]
    fn finds_the_metric() {
        let page = "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes 2.1696512e+07\nother 1\n";
        assert_eq!(value_in(page), Some(21_696_512.0));
        assert_eq!(value_in("process_resident_memory_bytes_more 1\n"), None);
    }
}
