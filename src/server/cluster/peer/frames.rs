//! Reads and writes the frames that nodes exchange. A frame is a fixed-size header followed by an opaque payload.
//!
//! The header is `[length u32][number u64][time_limit_ms u32][kind u8]`, big-endian.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The maximum payload size: a body of 8 MiB plus its message and envelope.
pub(super) const FRAME_BYTES_MAX: usize = 8 * 1024 * 1024 + 64 * 1024;

const HEADER_BYTES: usize = 17;

/// The initial buffer size. The buffer grows with the bytes received, not with the announced
/// length.
const INITIAL_BUFFER_BYTES: usize = 64 * 1024;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum FrameKind {
    /// A call.
    Call = 1,
    /// The response to the call with the same number.
    Answer = 2,
    /// A Raft call. The receiver has a separate memory budget for these, so that other calls cannot block them.
    Urgent = 3,
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    /// The payload length.
    pub(super) payload_bytes: usize,
    /// The call number, which increases with each call on a connection.
    pub(super) number: u64,
    /// The caller's timeout. It is zero in an answer.
    pub(super) time_limit: Duration,
    pub(super) kind: FrameKind,
}

/// An error in reading a frame.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    /// The connection ended or failed.
    #[error("the connection failed")]
    Io(#[from] io::Error),
    /// The announced length exceeds the limit.
    #[error("a frame of {0} bytes is too large")]
    Oversize(usize),
    /// The header is invalid.
    #[error("the frame header is malformed")]
    Malformed,
}

impl FrameError {
    /// Converts this error to an I/O error.
    pub(super) fn into_io(self) -> io::Error {
        match self {
            Self::Io(error) => error,
            Self::Oversize(_) | Self::Malformed => io::Error::new(io::ErrorKind::InvalidData, self),
        }
    }
}

impl FrameHeader {
    fn encode(&self) -> io::Result<[u8; HEADER_BYTES]> {
        if self.payload_bytes > FRAME_BYTES_MAX {
            let error = FrameError::Oversize(self.payload_bytes);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, error));
        }
        let length = u32::try_from(self.payload_bytes).map_err(io::Error::other)?;
        let time_limit_ms = u32::try_from(self.time_limit.as_millis()).unwrap_or(u32::MAX);
        let mut header = [0; HEADER_BYTES];
        header[..4].copy_from_slice(&length.to_be_bytes());
        header[4..12].copy_from_slice(&self.number.to_be_bytes());
        header[12..16].copy_from_slice(&time_limit_ms.to_be_bytes());
        header[16] = self.kind as u8;
        Ok(header)
    }
}

/// Reads a header. Returns `None` if the connection is closed between frames.
///
/// # Errors
/// Fails on an I/O error, a malformed header, or a length above `bytes_max`.
pub(super) async fn read_header(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> Result<Option<FrameHeader>, FrameError> {
    // Read the first byte separately, to distinguish a clean close from a truncated header.
    let first = match stream.read_u8().await {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        first => first?,
    };
    let mut rest = [0; 3];
    stream.read_exact(&mut rest).await?;
    let [second, third, fourth] = rest;
    let length = u32::from_be_bytes([first, second, third, fourth]);
    let number = stream.read_u64().await?;
    let time_limit = Duration::from_millis(stream.read_u32().await?.into());
    let kind = match stream.read_u8().await? {
        1 => FrameKind::Call,
        2 => FrameKind::Answer,
        3 => FrameKind::Urgent,
        _ => return Err(FrameError::Malformed),
    };
    let bytes = usize::try_from(length).unwrap_or(usize::MAX);
    if bytes > bytes_max {
        return Err(FrameError::Oversize(bytes));
    }
    Ok(Some(FrameHeader { payload_bytes: bytes, number, time_limit, kind }))
}

/// Reads a payload of `bytes` bytes, calling `on_progress` whenever bytes arrive.
pub(super) async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: usize,
    on_progress: impl Fn(),
) -> io::Result<Bytes> {
    let mut body = BytesMut::with_capacity(bytes.min(INITIAL_BUFFER_BYTES));
    let mut rest = stream.take(bytes as u64);
    while body.len() < bytes {
        if rest.read_buf(&mut body).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        on_progress();
    }
    Ok(body.freeze())
}

/// Writes a frame and flushes the stream.
pub(super) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    number: u64,
    time_limit: Duration,
    kind: FrameKind,
    body: &[u8],
) -> io::Result<()> {
    let header = FrameHeader { payload_bytes: body.len(), number, time_limit, kind };
    stream.write_all(&header.encode()?).await?;
    stream.write_all(body).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn encode_frame(body: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let time_limit = Duration::from_millis(250);
        write(&mut out, 7, time_limit, FrameKind::Call, body).await.unwrap();
        out
    }

    #[tokio::test]
    async fn frames_round_trip_and_their_encoding_is_stable() {
        let bytes = encode_frame(b"body").await;
        assert_eq!(hex::encode(&bytes), "000000040000000000000007000000fa01626f6479");
        let mut stream = bytes.as_slice();
        let header = read_header(&mut stream, 4).await.unwrap().unwrap();
        let expected =
            FrameHeader { payload_bytes: 4, number: 7, time_limit: Duration::from_millis(250), kind: FrameKind::Call };
        assert_eq!(header, expected);
        let body = read_body(&mut stream, 4, || {}).await.unwrap();
        assert_eq!(body, &b"body"[..]);
        assert!(read_header(&mut stream, 4).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn truncated_malformed_and_oversize_frames_are_errors() {
        let bytes = encode_frame(b"body").await;
        for end in 1..bytes.len() {
            let mut stream = &bytes[..end];
            let read = async {
                let header = read_header(&mut stream, 4).await?.ok_or(FrameError::Malformed)?;
                Ok::<_, FrameError>(read_body(&mut stream, header.payload_bytes, || {}).await?)
            };
            assert!(matches!(read.await, Err(FrameError::Io(_))), "{end}");
        }
        let too_large = read_header(&mut bytes.as_slice(), 3).await;
        assert!(matches!(too_large, Err(FrameError::Oversize(4))));
        let mut unknown_kind = bytes;
        unknown_kind[16] = 4;
        let read = read_header(&mut unknown_kind.as_slice(), 4).await;
        assert!(matches!(read, Err(FrameError::Malformed)));
        let large = vec![0; FRAME_BYTES_MAX + 1];
        let result = write(&mut Vec::new(), 1, Duration::ZERO, FrameKind::Answer, &large).await;
        assert_eq!(result.expect_err("the frame should be too large").kind(), io::ErrorKind::InvalidInput);
    }
}
