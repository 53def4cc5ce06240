//! Framing: each message is a big-endian `u32` length followed by the payload.
//!
//! A length of 0 is a keepalive.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Size limit of a handshake message, which holds only short names and texts.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 8 << 10;
/// Bytes requested per read.
const READ_BYTES: usize = 64 << 10;
/// The length prefix is untrusted, so at most this much is allocated ahead of the data.
const TRUSTED_BYTES_MAX: usize = 1 << 20;
const LENGTH_BYTES: usize = 4;

/// This binary's protocol version.
pub(crate) const PROTOCOL: u32 = engine::cluster_version::CLUSTER_VERSION;
/// The oldest protocol version that it supports.
pub(crate) const PROTOCOL_OLDEST: u32 = engine::cluster_version::CLUSTER_VERSION_OLDEST;

/// The first message of each side.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Hello {
    /// The sender's protocol version.
    #[prost(uint32, tag = "1")]
    pub protocol: u32,
    /// The oldest version it understands.
    #[prost(uint32, tag = "2")]
    pub protocol_oldest: u32,
    /// Its cluster, 16 bytes.
    #[prost(bytes = "vec", tag = "3")]
    pub cluster: Vec<u8>,
    #[prost(uint64, tag = "4")]
    pub node: u64,
    /// Distinguishes processes of the same node.
    #[prost(uint64, tag = "5")]
    pub incarnation: u64,
    /// The version of the program.
    #[prost(string, tag = "6")]
    pub version: String,
    /// The node's display name.
    #[prost(string, tag = "7")]
    pub name: String,
    /// Set by the dialler if the connection is relayed.
    #[prost(bool, tag = "8")]
    pub is_relayed: bool,
    /// Pads the hello to full-size packets, as IS-IS does (RFC 3719, 6). On a path that drops them, the
    /// handshake fails and a relay is used, instead of each session hanging later.
    #[prost(bytes = "vec", tag = "9")]
    pub padding: Vec<u8>,
}

/// A request to relay this connection.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Relay {
    /// The target node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
}

/// The second message of each side.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Verdict {
    /// The error code; empty if the connection is accepted.
    #[prost(string, tag = "1")]
    pub code: String,
    /// The error message.
    #[prost(string, tag = "2")]
    pub text: String,
    /// There is a session already: this connection is not needed.
    #[prost(bool, tag = "3")]
    pub spare: bool,
}

/// Appends a message with its length. The caller has checked that it is not too long.
pub(super) fn put(message: &impl Message, bytes: usize, into: &mut BytesMut) {
    into.reserve(LENGTH_BYTES + bytes);
    into.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
    message.encode_raw(into);
}

/// Appends a keepalive.
pub(super) fn put_keepalive(into: &mut BytesMut) {
    into.put_u32(0);
}

/// The number of frames and keepalives in an encoded batch.
pub(super) fn count_frames(mut batch: &[u8]) -> u64 {
    let mut count = 0;
    while let Some((length, rest)) = batch.split_first_chunk() {
        batch = rest.get(u32::from_be_bytes(*length) as usize..).unwrap_or_default();
        count += 1;
    }
    count
}

/// Writes one message.
pub(crate) async fn write_message(
    to: &mut (impl AsyncWrite + Unpin),
    message: &impl Message,
) -> io::Result<()> {
    let mut bytes = BytesMut::new();
    put(message, message.encoded_len(), &mut bytes);
    to.write_all(&bytes).await?;
    to.flush().await
}

/// Decodes messages from a stream.
#[derive(Debug)]
pub(crate) struct Incoming {
    buffer: BytesMut,
    bytes_max: usize,
}

impl Incoming {
    /// Rejects messages larger than `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { buffer: BytesMut::new(), bytes_max }
    }

    pub(super) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Reads available bytes and returns their number, or 0 at the end of the stream. Cancel-safe.
    pub(crate) async fn fill(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        let lacking = self.length().filter(|length| *length > READ_BYTES).and_then(|length| {
            length.saturating_add(LENGTH_BYTES).checked_sub(self.buffer.len()).filter(|bytes| *bytes > 0)
        });
        if let Some(lacking) = lacking {
            // A long message is read to its end and no further, so that it can take the buffer with it.
            self.buffer.reserve(lacking.min(TRUSTED_BYTES_MAX));
            return from.read_buf(&mut (&mut self.buffer).limit(lacking)).await;
        }
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 4 {
            self.buffer.reserve(READ_BYTES);
        }
        from.read_buf(&mut self.buffer).await
    }

    /// The next message's length, if its prefix has arrived.
    fn length(&self) -> Option<usize> {
        let head = self.buffer.first_chunk::<LENGTH_BYTES>()?;
        Some(usize::try_from(u32::from_be_bytes(*head)).unwrap_or(usize::MAX))
    }

    /// The next complete message. It has its own allocation, so that a retained slice pins no other data. A length
    /// beyond the limit is `InvalidData`.
    pub(super) fn take(&mut self) -> io::Result<Option<Bytes>> {
        let Some(length) = self.length() else { return Ok(None) };
        if length > self.bytes_max {
            let text = format!("a message of {length} bytes exceeds the limit of {}", self.bytes_max);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if length > READ_BYTES && self.buffer.len() == LENGTH_BYTES + length {
            return Ok(Some(std::mem::take(&mut self.buffer).freeze().slice(LENGTH_BYTES..)));
        }
        let Some(body) = self.buffer.get(LENGTH_BYTES..LENGTH_BYTES + length) else { return Ok(None) };
        let message = Bytes::copy_from_slice(body);
        self.buffer.advance(LENGTH_BYTES + length);
        Ok(Some(message))
    }

    /// Waits for a message and reads it.
    pub(crate) async fn read_message<M: Message + Default>(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<M> {
        loop {
            if let Some(bytes) = self.take()? {
                return M::decode(bytes)
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()));
            }
            if self.fill(from).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::transport::frame::FRAME_BYTES_MAX;

    use super::*;

    #[test]
    fn messages_are_decoded_however_the_stream_is_split() {
        let verdict = Verdict { code: "a".to_owned(), text: "b".repeat(300), spare: true };
        let mut bytes = BytesMut::new();
        put_keepalive(&mut bytes);
        put(&verdict, verdict.encoded_len(), &mut bytes);
        let mut incoming = Incoming::new(HANDSHAKE_BYTES_MAX);
        let mut found = Vec::new();
        for byte in bytes {
            incoming.buffer.put_u8(byte);
            found.extend(incoming.take().unwrap());
        }
        assert_eq!(found[0], Bytes::new());
        assert_eq!(Verdict::decode(found[1].clone()).unwrap(), verdict);
        assert_eq!(found.len(), 2);
    }

    #[tokio::test]
    async fn long_messages_between_short_ones_arrive_whole_and_leave_no_buffer_behind() {
        let lengths = [1, READ_BYTES - 8, READ_BYTES, 3, 300 << 10, 2, 300 << 10, 3 * TRUSTED_BYTES_MAX];
        let verdicts = lengths.map(|length| Verdict { text: "t".repeat(length), ..Verdict::default() });
        let mut bytes = BytesMut::new();
        verdicts.iter().for_each(|verdict| put(verdict, verdict.encoded_len(), &mut bytes));
        let (mut incoming, mut stream) = (Incoming::new(FRAME_BYTES_MAX), &bytes[..]);
        for verdict in verdicts {
            assert!(incoming.read_message::<Verdict>(&mut stream).await.unwrap() == verdict);
        }
        assert_eq!(incoming.buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn a_large_length_prefix_alone_allocates_little_memory() {
        let mut incoming = Incoming::new(FRAME_BYTES_MAX);
        let claim = u32::try_from(FRAME_BYTES_MAX).unwrap().to_be_bytes();
        assert!(incoming.read_message::<Verdict>(&mut &claim[..]).await.is_err());
        assert!(incoming.buffer.capacity() < 2 * TRUSTED_BYTES_MAX);
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_its_bytes_come() {
        let mut incoming = Incoming::new(FRAME_BYTES_MAX);
        incoming.buffer.put_u32(u32::try_from(FRAME_BYTES_MAX).unwrap() + 1);
        assert_eq!(incoming.take().unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
