//! How messages are read from and written to a stream.
//!
//! A message is read from one piece of memory: the decoder asks for each few bytes in turn, and a slice
//! answers several times faster than the connection's buffer. Not here: calls of one message, which
//! client and server read from where they lie.

use std::marker::PhantomData;

use prost::Message;
use prost::bytes::Buf as _;
use tonic::Status;
use tonic::codec::{DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

/// Protobuf in both directions.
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

/// Reads messages.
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
