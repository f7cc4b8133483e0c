//! Compares [`WebSocket`] with the library's own stream type.

use std::collections::VecDeque;
use std::future::poll_fn;

use bytes::Bytes;
use futures_util::StreamExt;
use proptest::prelude::*;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data};

use super::*;
use crate::budget::tests::{budget, reservation};

const MESSAGE_BYTES_MAX: usize = 300;

/// A connection that delivers its input in the given pieces, and makes the reader wait before each piece.
#[derive(Clone, Default)]
struct Connection {
    pieces: VecDeque<Bytes>,
    has_waited: bool,
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.has_waited = !self.has_waited;
        if self.has_waited {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(mut piece) = self.pieces.pop_front() {
            buf.put_slice(&piece.split_to(piece.len().min(buf.remaining())));
            if !piece.is_empty() {
                self.pieces.push_front(piece);
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// The messages that the server read, with errors as text, and the bytes that it wrote.
type Transcript = (Vec<Result<Message, String>>, Vec<u8>);

async fn run_ours(input: Connection) -> Transcript {
    let mut written = Vec::new();
    let stream = tokio::io::join(input, &mut written);
    let reader = FrameReader::new(stream, Bytes::new(), reservation(&budget(), "a"));
    let mut socket = WebSocket::new(reader, MESSAGE_BYTES_MAX);
    let mut messages = Vec::new();
    while let Some(message) = poll_fn(|cx| socket.poll_message(cx)).await {
        poll_fn(|cx| socket.poll_flush(cx)).await.unwrap();
        if matches!(message, Ok(Message::Binary(_))) {
            let is_idle = socket.library.is_none() && socket.unsent.capacity() == 0;
            assert!(is_idle, "no buffer should outlive a message");
        }
        messages.push(message.map_err(|error| error.to_string()));
    }
    (messages, written)
}

async fn run_library(input: Connection) -> Transcript {
    let mut written = Vec::new();
    let config = WebSocketConfig::default()
        .read_buffer_size(1024)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let stream = tokio::io::join(input, &mut written);
    let socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
    let messages = socket.map(|message| message.map_err(|error| error.to_string()));
    (messages.collect().await, written)
}

fn encode(header: &FrameHeader, payload_len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    header.format(payload_len as u64, &mut bytes).unwrap();
    let payload = (b'a'..=b'z').cycle().take(payload_len);
    let mask = header.mask.unwrap_or_default().into_iter().cycle();
    bytes.extend(payload.zip(mask).map(|(byte, mask)| byte ^ mask));
    bytes
}

fn header(opcode: OpCode, is_final: bool) -> FrameHeader {
    FrameHeader { is_final, opcode, mask: Some([1, 2, 3, 4]), ..FrameHeader::default() }
}

/// Generates mostly valid frames, so that a connection does not end with its first one.
fn frames() -> impl Strategy<Value = Vec<u8>> {
    let binary = OpCode::Data(Data::Binary);
    let ping = header(OpCode::Control(Control::Ping), true);
    let fragmented =
        [encode(&header(binary, false), 7), encode(&ping, 2), encode(&header(OpCode::Data(Data::Continue), true), 130)];
    let flags = any::<(bool, bool, Option<[u8; 4]>)>();
    let arbitrary = (0..11_u8, flags, 0..2 * MESSAGE_BYTES_MAX);
    prop_oneof![
        12 => (0..=MESSAGE_BYTES_MAX + 10).prop_map(move |len| encode(&header(binary, true), len)),
        3 => (0..5_usize).prop_map(move |len| encode(&ping, len)),
        1 => (120..2 * MESSAGE_BYTES_MAX).prop_map(|len| encode(&header(OpCode::Control(Control::Pong), true), len)),
        3 => Just(fragmented.concat()),
        1 => Just(encode(&header(OpCode::Control(Control::Close), true), 0)),
        1 => Just(encode(&header(binary, false), 1)),
        1 => Just(encode(&FrameHeader { mask: None, ..header(binary, true) }, 130)),
        1 => Just(encode(&FrameHeader { rsv1: true, ..header(binary, true) }, 9)),
        1 => arbitrary.prop_map(|(opcode, (is_final, rsv1, mask), len)| {
            // A control frame that is too large is refused for its size, before the library looks for other faults.
            let len = if opcode >= 8 { len % 126 } else { len };
            encode(&FrameHeader { rsv1, mask, ..header(opcode.into(), is_final) }, len)
        }),
    ]
}

#[tokio::test]
async fn a_control_frame_that_is_too_large_is_refused_at_its_header() {
    let mut frame = encode(&header(OpCode::Control(Control::Ping), true), 126);
    frame.truncate(frame.len() - 126);
    let (messages, _) = run_ours(Connection { pieces: [frame.into()].into(), has_waited: false }).await;
    assert_eq!(messages, [Err(Error::from(ProtocolError::ControlFrameTooBig).to_string())]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn messages_errors_and_answers_equal_those_of_the_library(
        frames in prop::collection::vec(frames(), 0..12),
        piece_lens in prop::collection::vec(prop_oneof![1..8_usize, 1..900_usize], 0..12),
    ) {
        let mut bytes = Bytes::from(frames.concat());
        let mut input = Connection::default();
        for len in piece_lens.into_iter().chain([usize::MAX]) {
            input.pieces.push_back(bytes.split_to(len.min(bytes.len())));
        }
        input.pieces.retain(|piece| !piece.is_empty());
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let ours = runtime.block_on(run_ours(input.clone()));
        prop_assert_eq!(ours, runtime.block_on(run_library(input)));
    }
}
