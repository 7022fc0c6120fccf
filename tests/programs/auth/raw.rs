//! Calls of any method with encoded messages.

use super::Caller;
use bytes::Bytes;
use client::RawCodec;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Sends one message and returns the first response. The request stays open, as bidirectional streams need.
pub async fn call(channel: &Channel, who: &Caller, path: &'static str, message: Vec<u8>) -> Result<Bytes, Status> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.map_err(|failure| Status::unknown(failure.to_string()))?;
    let unary = !path.starts_with("/etcdserverpb.Watch/") && !path.ends_with("/LeaseKeepAlive");
    let first = tokio_stream::once(Bytes::from(message));
    let requests: std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Bytes> + Send>> = match unary {
        true => Box::pin(first),
        false => Box::pin(tokio_stream::StreamExt::chain(first, tokio_stream::pending())),
    };
    let path = http::uri::PathAndQuery::from_static(path);
    let mut answers = grpc.streaming(who.ask(requests), path, RawCodec).await?.into_inner();
    answers.message().await?.ok_or_else(|| Status::new(Code::Ok, "no answer"))
}
