//! A raw WebSocket client that can send any frame, fragment, mask, close code or extension, and reads single frames.
//!
//! The client answers pings only while a test is reading messages.

use std::net::SocketAddr;

use ampora_proto::wire::ServerToAgent;
use prost::Message;

use crate::http::Http;
use crate::invariants;

pub(crate) const CONTINUATION: u8 = 0x0;
pub(crate) const TEXT: u8 = 0x1;
pub(crate) const BINARY: u8 = 0x2;
pub(crate) const CLOSE: u8 = 0x8;
pub(crate) const PING: u8 = 0x9;
pub(crate) const PONG: u8 = 0xA;

/// A frame received from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    /// The FIN bit: whether this is the last frame of its message.
    pub(crate) last: bool,
    /// RSV1 to RSV3, at their position in the first byte.
    pub(crate) reserved: u8,
    pub(crate) opcode: u8,
    pub(crate) payload: Vec<u8>,
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// With a Close frame and this code, or 1005 if it had none.
    Close(u16),
    /// Without a Close frame.
    Dropped,
}

/// An open WebSocket.
pub(crate) struct Ws {
    pub(crate) http: Http,
    /// The headers of the response to the upgrade.
    pub(crate) response_headers: Vec<(String, String)>,
}

/// The headers of an opening handshake.
pub(crate) const UPGRADE: [(&str, &str); 4] = [
    ("Connection", "Upgrade"),
    ("Upgrade", "websocket"),
    ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "AAECAwQFBgcICQoLDA0ODw=="),
];

impl Ws {
    /// Opens a WebSocket. Fails with the status if the server does not switch protocols.
    pub(crate) fn try_open(address: SocketAddr, path: &str, extra_headers: &[(&str, &str)]) -> Result<Ws, u16> {
        let mut http = Http::connect(address);
        http.request("GET", path, &[&UPGRADE, extra_headers].concat(), b"");
        let (status, response_headers) = http.try_head().expect("an answer to the upgrade");
        if status == 101 { Ok(Ws { http, response_headers }) } else { Err(status) }
    }

    /// Opens a WebSocket.
    pub(crate) fn open(address: SocketAddr, path: &str) -> Ws {
        match Ws::try_open(address, path, &[]) {
            Ok(ws) => ws,
            Err(status) => panic!("the upgrade was answered {status}"),
        }
    }

    /// Sends a complete masked frame.
    pub(crate) fn send(&mut self, opcode: u8, payload: &[u8]) {
        self.http.send(&frame(0x80 | opcode, payload, true));
    }

    /// Sends a frame with this first byte. Returns false if the server has closed the connection.
    pub(crate) fn try_send(&mut self, first_byte: u8, payload: &[u8]) -> bool {
        self.http.try_send(&frame(first_byte, payload, true))
    }

    /// Sends a message in one binary frame: the header byte and the body.
    pub(crate) fn send_body(&mut self, body: &[u8]) {
        self.send(BINARY, &with_header(body));
    }

    /// Reads a frame, or returns `None` if the connection has ended.
    pub(crate) fn frame(&mut self) -> Option<Frame> {
        while self.http.unread.len() < 2 {
            if !self.http.fill() {
                return None;
            }
        }
        let (first_byte, second_byte) = (self.http.unread[0], self.http.unread[1]);
        assert_eq!(second_byte & 0x80, 0, "a server does not mask");
        let length_bytes = match second_byte {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        while self.http.unread.len() < 2 + length_bytes {
            if !self.http.fill() {
                return None;
            }
        }
        let length_field = &self.http.unread[2..2 + length_bytes];
        let extended_length = length_field.iter().fold(0_usize, |sum, byte| sum << 8 | usize::from(*byte));
        let length = if length_bytes == 0 { usize::from(second_byte) } else { extended_length };
        self.http.unread.drain(..2 + length_bytes);
        let payload = self.http.read_exactly(length);
        invariants::check_frame(first_byte, &payload);
        Some(Frame { last: first_byte & 0x80 != 0, reserved: first_byte & 0x70, opcode: first_byte & 0x0F, payload })
    }

    /// Reads the next message, answering any pings that arrive first.
    pub(crate) fn message(&mut self) -> ServerToAgent {
        match self.message_or_end() {
            Ok(message) => message,
            Err(end) => panic!("expected a message, but the connection ended: {end:?}"),
        }
    }

    /// Reads a message, or returns how the connection ended.
    pub(crate) fn message_or_end(&mut self) -> Result<ServerToAgent, End> {
        loop {
            let Some(frame) = self.frame() else {
                return Err(End::Dropped);
            };
            match frame.opcode {
                BINARY => return Ok(self.finish_message(frame)),
                PING => self.send(PONG, &frame.payload),
                PONG => {}
                CLOSE => return Err(End::Close(close_code(&frame))),
                other => panic!("opcode {other}"),
            }
        }
    }

    /// Reads the rest of the message that starts with this frame.
    pub(crate) fn finish_message(&mut self, mut frame: Frame) -> ServerToAgent {
        while !frame.last {
            let next = self.frame().expect("the rest of a message");
            assert_eq!(next.opcode, CONTINUATION, "messages are not interleaved");
            frame.payload.extend(next.payload);
            frame.last = next.last;
        }
        decode_message(&frame)
    }

    /// Sends a ping and returns the messages that arrive before the pong.
    pub(crate) fn drain(&mut self) -> Vec<ServerToAgent> {
        self.send(PING, b"drain");
        let mut messages = Vec::new();
        loop {
            let frame = self.frame().unwrap();
            match frame.opcode {
                BINARY => messages.push(self.finish_message(frame)),
                PING => self.send(PONG, &frame.payload),
                PONG if frame.payload == b"drain" => return messages,
                PONG => {}
                other => panic!("opcode {other} instead of a pong"),
            }
        }
    }

    /// Reads until the connection ends.
    pub(crate) fn end(&mut self) -> End {
        loop {
            if let Err(end) = self.message_or_end() {
                return end;
            }
        }
    }
}

/// Prepends the OpAMP header byte to an encoded message.
pub(crate) fn with_header(body: &[u8]) -> Vec<u8> {
    [&[0], body].concat()
}

/// Returns a client frame with this first byte.
pub(crate) fn frame(first_byte: u8, payload: &[u8], masked: bool) -> Vec<u8> {
    const KEY: [u8; 4] = [0x3A, 0xC5, 0x0F, 0x96];
    let mask = if masked { 0x80 } else { 0 };
    let mut bytes = vec![first_byte];
    match payload.len() {
        length @ 0..126 => bytes.push(mask | u8::try_from(length).expect("fits in 7 bits")),
        length @ 126..0x1_0000 => {
            bytes.push(mask | 126);
            bytes.extend_from_slice(&u16::try_from(length).expect("fits in 16 bits").to_be_bytes());
        }
        length => {
            bytes.push(mask | 127);
            bytes.extend_from_slice(&u64::try_from(length).expect("fits in 64 bits").to_be_bytes());
        }
    }
    if masked {
        bytes.extend_from_slice(&KEY);
        let pairs = payload.iter().zip(KEY.iter().cycle());
        bytes.extend(pairs.map(|(byte, key)| byte ^ key));
    } else {
        bytes.extend_from_slice(payload);
    }
    bytes
}

/// Returns the code of a Close frame.
pub(crate) fn close_code(frame: &Frame) -> u16 {
    match frame.payload.get(..2) {
        Some(bytes) => u16::from_be_bytes([bytes[0], bytes[1]]),
        None => 1005,
    }
}

/// Decodes a message from the server.
pub(crate) fn decode_message(frame: &Frame) -> ServerToAgent {
    assert!(frame.last && frame.reserved == 0, "expected one unfragmented, uncompressed frame");
    let (header, body) = frame.payload.split_first().expect("a header byte");
    assert_eq!(*header, 0, "the header is one zero byte");
    let message = ServerToAgent::decode(body).expect("a ServerToAgent");
    invariants::check_message(&message, body);
    message
}
