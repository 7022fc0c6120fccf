//! Encoded messages of any method. The client sends its unary calls like this, and tests use them
//! to send invalid requests.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstCodec;

/// Sends and receives messages without encoding or decoding them.
#[derive(Clone, Copy, Debug, Default)]
pub struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawCodec;
    type Decoder = RawCodec;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> RawCodec {
        RawCodec
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Sends a request that is encoded already, so that it can be sent again, and decodes the responses.
pub(crate) struct EncodedRequestCodec<Res>(ProstCodec<(), Res>);

impl<Res> Default for EncodedRequestCodec<Res> {
    fn default() -> Self {
        EncodedRequestCodec(ProstCodec::default())
    }
}

impl<Res: Message + Default + Send + 'static> Codec for EncodedRequestCodec<Res> {
    type Encode = Bytes;
    type Decode = Res;
    type Encoder = RawCodec;
    type Decoder = <ProstCodec<(), Res> as Codec>::Decoder;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> Self::Decoder {
        self.0.decoder()
    }
}
