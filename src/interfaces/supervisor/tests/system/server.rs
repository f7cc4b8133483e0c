//! A server that says what a test tells it to. One port serves OpAMP and files, and is a proxy for itself.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use ampora_proto::wire::{AgentToServer, ServerToAgent};
use prost::Message as _;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

/// How one request for the file is answered.
#[derive(Clone, Copy)]
pub(crate) enum Answer {
    /// Closes the connection after this many bytes.
    Cut(usize),
    /// Falls silent after this many bytes.
    Hang(usize),
    Busy,
}

#[derive(Default)]
pub(crate) struct Script {
    pub(crate) heard: Vec<AgentToServer>,
    pub(crate) outbox: VecDeque<ServerToAgent>,
    /// The heads of all requests, in lower case.
    pub(crate) requests: Vec<String>,
    /// Whether OpAMP is answered with 429.
    pub(crate) is_refusing: bool,
    /// Whether WebSocket connections stay open, but send nothing, not even the answer to a ping.
    pub(crate) is_silent: bool,
    /// The size above which a poll is answered with 413.
    pub(crate) poll_bytes_max: Option<usize>,
    pub(crate) oversized_polls: usize,
    pub(crate) files: Vec<Vec<u8>>,
    /// The next answers for files. Later ones are complete.
    pub(crate) answers: VecDeque<Answer>,
    /// The number of silent downloads that the client has closed.
    pub(crate) cancelled: usize,
    pub(crate) tls: Option<Arc<rustls::ServerConfig>>,
}

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    script: Arc<Mutex<Script>>,
}

impl Server {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self { address: listener.local_addr().unwrap(), script: Arc::default() };
        let shared = server.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (server, socket) = (shared.clone(), stream.try_clone().unwrap());
                thread::spawn(move || server.serve(&mut stream, &socket));
            }
        });
        server
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    pub(crate) fn say(&self, message: ServerToAgent) {
        self.script().outbox.push_back(message);
    }

    /// Returns the last value that the agent has reported for a part of its state.
    pub(crate) fn last<T: Clone>(&self, part: impl Fn(&AgentToServer) -> &Option<T>) -> Option<T> {
        self.script().heard.iter().rev().find_map(|message| part(message).clone())
    }

    pub(crate) fn downloads(&self) -> Vec<String> {
        self.script().requests.iter().filter(|head| head.starts_with("get /files/")).cloned().collect()
    }

    #[expect(clippy::unwrap_in_result, reason = "a malformed request fails the test")]
    fn serve(&self, stream: &mut dyn Stream, socket: &TcpStream) -> io::Result<()> {
        let head = read_until(stream, "\r\n\r\n")?;
        self.script().requests.push(head.to_lowercase());
        let header = |name| {
            let mut headers = head.lines().filter_map(|line| line.split_once(": "));
            headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
        };
        let (is_refusing, path) = (self.script().is_refusing, head.split(' ').nth(1).unwrap());
        if head.starts_with("CONNECT") {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            let Some(tls) = self.script().tls.clone() else { return self.serve(stream, socket) };
            let mut tls = rustls::ServerConnection::new(tls).unwrap();
            self.serve(&mut rustls::Stream::new(&mut tls, &mut socket.try_clone()?), socket)
        } else if let Some(index) = path.strip_prefix("/files/") {
            let start = header("range").map_or(0, |range| range["bytes=".len()..range.len() - 1].parse().unwrap());
            self.send_file(stream, index.parse().unwrap(), start)
        } else if head.starts_with("GET http://") {
            // A proxy does not pass the header `Upgrade` on.
            respond(stream, "426 Upgrade Required", 0, &[])
        } else if path == "/moved" {
            respond(stream, &format!("307 Moved\r\nlocation: http://{}/v1/opamp", self.address), 0, &[])
        } else if is_refusing {
            respond(stream, "429 Too Many Requests", 0, &[])
        } else if let Some(key) = header("sec-websocket-key") {
            let accept = derive_accept_key(key.as_bytes());
            write!(stream, "HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n")?;
            write!(stream, "sec-websocket-accept: {accept}\r\n\r\n")?;
            socket.set_read_timeout(Some(Duration::from_millis(10)))?;
            self.converse(WebSocket::from_raw_socket(stream, Role::Server, None))
        } else {
            let body = match header("content-length") {
                Some(length) => read_bytes(stream, length.parse().unwrap())?,
                None => read_chunks(stream)?,
            };
            if self.script().poll_bytes_max.is_some_and(|limit| body.len() > limit) {
                self.script().oversized_polls += 1;
                return respond(stream, "413 Too Large", 0, &[]);
            }
            self.script().heard.push(AgentToServer::decode(&*body)?);
            let reply = self.script().outbox.pop_front().unwrap_or_default().encode_to_vec();
            respond(stream, "200 OK", reply.len(), &reply)
        }
    }

    fn converse(&self, mut socket: WebSocket<&mut dyn Stream>) -> io::Result<()> {
        while !self.script().is_refusing {
            match socket.read() {
                Ok(Message::Binary(bytes)) => self.script().heard.push(AgentToServer::decode(&bytes[1..])?),
                // A new WebSocket on the same stream forgets the pong that the library has queued.
                Ok(Message::Ping(_)) if self.script().is_silent => {
                    socket = WebSocket::from_raw_socket(socket.into_inner(), Role::Server, None);
                }
                Ok(Message::Ping(_)) => {}
                Err(tungstenite::Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => {}
                _ => break,
            }
            if let Some(message) = self.script().outbox.pop_front() {
                socket.send(Message::binary([&[0], &*message.encode_to_vec()].concat())).map_err(io::Error::other)?;
            }
        }
        Ok(())
    }

    fn send_file(&self, stream: &mut dyn Stream, index: usize, start: usize) -> io::Result<()> {
        let rest = self.script().files[index][start..].to_vec();
        let (answer, status) = (self.script().answers.pop_front(), if start == 0 { "200 OK" } else { "206 Partial" });
        match answer {
            None => respond(stream, status, rest.len(), &rest),
            Some(Answer::Busy) => respond(stream, "503 Busy\r\nretry-after: 1", 0, &[]),
            Some(Answer::Cut(bytes)) => respond(stream, status, rest.len(), &rest[..bytes]),
            Some(Answer::Hang(bytes)) => {
                respond(stream, status, rest.len(), &rest[..bytes])?;
                let closed = stream.read_exact(&mut [0]);
                self.script().cancelled += 1;
                closed
            }
        }
    }
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

fn read_bytes(stream: &mut dyn Stream, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_until(stream: &mut dyn Stream, end: &str) -> io::Result<String> {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(read_bytes(stream, 1)?[0].into());
    }
    Ok(text)
}

fn read_chunks(stream: &mut dyn Stream) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let length = usize::from_str_radix(read_until(stream, "\r\n")?.trim(), 16).map_err(io::Error::other)?;
        body.extend(read_bytes(stream, length)?);
        read_until(stream, "\r\n")?;
        if length == 0 {
            return Ok(body);
        }
    }
}

fn respond(stream: &mut dyn Stream, status: &str, length: usize, body: &[u8]) -> io::Result<()> {
    write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n")?;
    stream.write_all(body).and_then(|()| stream.flush())
}
