//! The protobuf codec for streams.
//!
//! A message is decoded from contiguous memory, because the decoder reads a few bytes at a time and a slice is several
//! times faster than the connection's buffer. Client and server decode unary calls in place, without this codec.

use std::marker::PhantomData;

use prost::Message;
use prost::bytes::Buf as _;
use tonic::Status;
use tonic::codec::{DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

/// Encodes `Out` and decodes `In` messages.
#[derive(Debug, Clone)]
pub struct Codec<Out, In>(PhantomData<(Out, In)>);

impl<Out, In> Default for Codec<Out, In> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Out: Message + 'static, In: Message + Default + 'static> tonic::codec::Codec for Codec<Out, In> {
    type Encode = Out;
    type Decode = In;
    type Encoder = ProstEncoder<Out>;
    type Decoder = Reader<In>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        Reader(PhantomData)
    }
}

/// Decodes messages.
#[derive(Debug, Clone)]
pub struct Reader<In>(PhantomData<In>);

impl<In: Message + Default> Decoder for Reader<In> {
    type Item = In;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<In>, Status> {
        let message = message.copy_to_bytes(message.remaining());
        let read = In::decode(message.as_ref());
        read.map(Some).map_err(|error| Status::internal(format!("decode a message: {error}")))
    }
}
