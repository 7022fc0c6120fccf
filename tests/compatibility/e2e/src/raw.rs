//! gRPC calls with any method, message and metadata.

use bytes::Bytes;
use client::RawCodec;
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The timeout of a response.
const LIMIT: Duration = Duration::from_secs(20);

/// Sends one message to a method, given as `package.Service/Method`. Returns the first message of the response.
pub async fn call(
    channel: &Channel,
    method: &str,
    message: Bytes,
    metadata: MetadataMap,
) -> Result<Option<Bytes>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    let path = format!("/{method}").parse().map_err(|_| Status::internal(format!("{method} is not a valid path")))?;
    let mut request = Request::new(tokio_stream::once(message));
    *request.metadata_mut() = metadata;
    let answer = async {
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        grpc.streaming(request, path, RawCodec).await?.into_inner().message().await
    };
    tokio::time::timeout(LIMIT, answer).await.map_err(|_| Status::deadline_exceeded("no response in time"))?
}
