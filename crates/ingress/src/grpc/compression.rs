//! Decompresses gzip and deflate request messages within the listener's limits. Responses are not compressed.

use std::io::{self, Write as _};
use std::sync::Arc;

use flate2::write::{MultiGzDecoder, ZlibDecoder};
use partition::messages::Unavailable;
use runtime::observe::codes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::status;
use crate::arriving::SHORT_BYTES_MAX;

/// Compressed bytes per step. They expand to at most about 1 MiB.
pub(super) const STEP_BYTES: usize = 1 << 10;

/// An incremental decompressor.
pub(super) enum Inflater {
    Gzip(MultiGzDecoder<Vec<u8>>),
    Deflate(ZlibDecoder<Vec<u8>>),
}

impl Inflater {
    /// Chooses the format by the message's first byte (RFC 1952, RFC 1950).
    pub(super) fn for_message(message: &[u8]) -> Option<Self> {
        match *message.first()? {
            0x1f => Some(Self::Gzip(MultiGzDecoder::new(Vec::new()))),
            method if method & 0x0f == 8 => Some(Self::Deflate(ZlibDecoder::new(Vec::new()))),
            _ => None,
        }
    }

    /// Returns the output that is ready after this input.
    pub(super) fn step(&mut self, input: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Self::Gzip(decoder) => decoder.write_all(input).map(|()| std::mem::take(decoder.get_mut())),
            Self::Deflate(decoder) => decoder.write_all(input).map(|()| std::mem::take(decoder.get_mut())),
        }
    }

    /// Returns the remaining output, if the input was complete.
    pub(super) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Gzip(decoder) => decoder.finish(),
            // `finish` accepts a truncated stream. A complete one takes no further input.
            Self::Deflate(mut decoder) => match decoder.write(&[0])? {
                0 => decoder.finish(),
                _ => Err(io::ErrorKind::UnexpectedEof.into()),
            },
        }
    }
}

/// A decompressed message's share of the memory budget. The call keeps it until it ends, because flow control
/// limits only the compressed size.
#[derive(Debug, Default)]
pub(super) struct InflatedShare(Option<OwnedSemaphorePermit>);

impl InflatedShare {
    fn grow_to(&mut self, bytes: usize, budget: &Arc<Semaphore>) -> Result<(), Status> {
        let held = self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = u32::try_from(bytes.saturating_sub(SHORT_BYTES_MAX + held)).unwrap_or(u32::MAX);
        let more = Arc::clone(budget).try_acquire_many_owned(missing);
        let more = more.map_err(|_| status::unavailable(&Unavailable::Overloaded))?;
        match &mut self.0 {
            Some(held) => held.merge(more),
            None => self.0 = Some(more),
        }
        Ok(())
    }
}

/// Decompresses a whole message of at most `bytes_max`.
pub(super) async fn inflate(
    message: &[u8],
    bytes_max: usize,
    budget: &Arc<Semaphore>,
) -> Result<(Vec<u8>, InflatedShare), Status> {
    let mut inflater = Inflater::for_message(message).ok_or_else(unsupported)?;
    let (mut whole, mut share) = (Vec::new(), InflatedShare::default());
    let mut append = |output: io::Result<Vec<u8>>| {
        whole.extend(output.map_err(|error| {
            status::coded(&codes::BODY_INVALID, Code::Internal, format!("decompress the request: {error}"))
        })?);
        if whole.len() > bytes_max {
            let detail = format!("the decompressed message exceeds the limit of {bytes_max} bytes");
            return Err(status::coded(&codes::PAYLOAD_TOO_LARGE, Code::OutOfRange, detail));
        }
        share.grow_to(whole.len(), budget)
    };
    for input in message.chunks(STEP_BYTES) {
        append(inflater.step(input))?;
        tokio::task::yield_now().await;
    }
    append(inflater.finish())?;
    Ok((whole, share))
}

/// The status that gRPC prescribes for an unknown compression.
pub(super) fn unsupported() -> Status {
    let detail =
        "the message's compression is not supported; use gzip or deflate, and none on the batched stream";
    let mut status = status::coded(&codes::CONTENT_TYPE, Code::Unimplemented, detail);
    status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity,gzip,deflate"));
    status
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::{GzEncoder, ZlibEncoder};

    use super::*;

    #[tokio::test]
    async fn a_message_must_be_whole_and_fit_the_limit_and_the_budget() {
        let plain = vec![7; 100_000];
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        let mut deflate = ZlibEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(&plain).and(deflate.write_all(&plain)).unwrap();
        let budget = Arc::new(Semaphore::new(150_000));
        let refusal =
            async |message: &[u8], max: usize| inflate(message, max, &budget).await.err().map(|it| it.code());
        for message in [gzip.finish().unwrap(), deflate.finish().unwrap()] {
            assert_eq!(refusal(&message, 99_999).await, Some(Code::OutOfRange));
            assert_eq!(refusal(&message[..message.len() - 6], 200_000).await, Some(Code::Internal));
            let (whole, _share) = inflate(&message, 100_000, &budget).await.unwrap();
            assert_eq!(whole, plain);
            assert_eq!(refusal(&message, 100_000).await, Some(Code::Unavailable));
        }
        assert_eq!(refusal(b"snappy", 100).await, Some(Code::Unimplemented));
    }
}
