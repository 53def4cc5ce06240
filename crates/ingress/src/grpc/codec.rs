//! A stream encoder for pre-encoded messages.
//!
//! Work items and history are stored in their wire format, so they are only copied after the frame header.

use bytes::{BufMut, Bytes};
use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBuf, Encoder};

/// Most messages are shorter than this; tonic's own default of 8 KiB is allocated for each call.
const BUFFER_BYTES: usize = 512;
/// Bytes to buffer before a write, while more messages are ready.
const YIELD_BYTES: usize = 32 << 10;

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
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}
