//! Calls with compressed messages: decompresses the requests and compresses the responses.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use httpserver::{DecodeError, GzipBody, MessageDecoder};
use tonic::body::Body;
use tonic::{Code, Status};

/// Returns the call with decompressed messages, and whether they were compressed. Errs if the encoding is not
/// supported.
pub fn decompress_request(mut request: Request<Body>, bytes_max: usize) -> Result<(Request<Body>, bool), Status> {
    if !httpserver::strip_gzip_encoding(request.headers_mut()).map_err(status)? {
        return Ok((request, false));
    }
    Ok((request.map(|body| Body::new(DecompressedBody { body, decoder: MessageDecoder::new(bytes_max) })), true))
}

/// Compresses the messages of a response, if it has any.
pub fn compress_response(mut response: Response<Body>, account: &ledger::Account) -> Response<Body> {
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
}

impl http_body::Body for DecompressedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(frame) => frame?,
                None => return Poll::Ready(this.decoder.end().err().map(|error| Err(status(error)))),
            };
            let Ok(data) = frame.into_data() else { continue };
            let messages = this.decoder.take(&data).map_err(status)?;
            if !messages.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(messages))));
            }
        }
    }
}
