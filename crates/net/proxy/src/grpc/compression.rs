//! Calls with compressed messages: decompresses the requests and compresses the responses.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use httpserver::{DecodeError, GzipBody, MessageDecoder};
use memory_budget::{Account, IncomingRequest};
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::exhausted;

/// Returns the call with decompressed messages, and whether they were compressed. Fails if the encoding is not
/// supported.
pub fn decompress_request(
    mut request: Request<Body>,
    bytes_max: usize,
    account: &Account,
) -> Result<(Request<Body>, bool), Status> {
    if !httpserver::strip_gzip_encoding(request.headers_mut()).map_err(status)? {
        return Ok((request, false));
    }
    let (decoder, memory) = (MessageDecoder::new(bytes_max), IncomingRequest::new(account));
    Ok((request.map(|body| Body::new(DecompressedBody { body, decoder, memory })), true))
}

/// Compresses the messages of a response, if it has any.
pub fn compress_response(mut response: Response<Body>, account: &Account) -> Response<Body> {
    if response.headers().contains_key("grpc-status") {
        return response;
    }
    httpserver::set_gzip_encoding(response.headers_mut());
    response.map(|body| Body::new(GzipBody::new(body, account)))
}

fn status(error: DecodeError) -> Status {
    Status::new(Code::from(error.code), error.text)
}

struct DecompressedBody {
    body: Body,
    decoder: MessageDecoder,
    /// For an incomplete message.
    memory: IncomingRequest,
}

impl http_body::Body for DecompressedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            let frame = match Pin::new(&mut this.body).poll_frame(context) {
                Poll::Pending if this.decoder.partial_len() == 0 => return Poll::Pending,
                Poll::Pending => return this.memory.poll_claimed(context).map(|lack| Some(Err(exhausted(lack)))),
                Poll::Ready(Some(frame)) => frame?,
                Poll::Ready(None) => return Poll::Ready(this.decoder.end().err().map(|error| Err(status(error)))),
            };
            let Ok(data) = frame.into_data() else { continue };
            let messages = this.decoder.take(&data).map_err(status)?;
            this.memory.set_bytes(this.decoder.partial_len()).map_err(exhausted)?;
            if !messages.is_empty() {
                this.memory.complete();
                return Poll::Ready(Some(Ok(Frame::data(messages))));
            }
        }
    }
}
