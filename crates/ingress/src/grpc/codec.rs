//! The codec of streams: bytes that are messages already.
//!
//! Work items and history come out of storage in the form in which they are sent; the encoder of
//! [`Spliced`] only copies them behind the frame's header.

use bytes::{Buf as _, BufMut, Bytes};
use outlast_proto::codec::Reader;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::workers::{FromWorker, crowding};

/// Most messages are shorter than this; tonic's own default of 8 KiB is allocated for each call.
const BUFFER_BYTES: usize = 512;
/// Bytes that are gathered before they are written, if more are ready.
const YIELD_BYTES: usize = 32 << 10;

fn settings() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
}

/// What a worker says in, encoded messages out.
#[derive(Debug)]
pub(super) struct Spliced;

impl Codec for Spliced {
    type Encode = Bytes;
    type Decode = FromWorker;
    type Encoder = Copy;
    type Decoder = Counting;

    fn encoder(&mut self) -> Self::Encoder {
        Copy
    }

    fn decoder(&mut self) -> Self::Decoder {
        Counting(Reader::new(settings()))
    }
}

/// Reads a worker's message, unless it has too many within it.
#[derive(Debug)]
pub(super) struct Counting(Reader<FromWorker>);

impl Decoder for Counting {
    type Item = FromWorker;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<FromWorker>, Status> {
        // It lies in one piece.
        crowding::check(message.chunk(), crowding::FROM_WORKER)?;
        self.0.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

/// Copies an encoded message.
#[derive(Debug)]
pub(super) struct Copy;

impl Encoder for Copy {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(item);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}
