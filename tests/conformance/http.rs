//! A raw HTTP/1.1 client. Tests control every byte of a request, and responses are not interpreted.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use crate::deadline::WAIT_TIMEOUT;

/// A response.
#[derive(Debug)]
pub(crate) struct Response {
    /// The status code.
    pub(crate) status: u16,
    /// The headers, with names in lower case.
    pub(crate) headers: Vec<(String, String)>,
    /// The body as it was sent, without decompression.
    pub(crate) body: Vec<u8>,
}

impl Response {
    /// Returns the first header with this name, which must be in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(header_name, _)| header_name == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// A TCP connection.
pub(crate) struct Http {
    pub(crate) stream: TcpStream,
    /// Data that was received but not used yet.
    pub(crate) unread: Vec<u8>,
}

impl Http {
    /// Opens a connection.
    pub(crate) fn connect(address: SocketAddr) -> Http {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Http { stream, unread: Vec::new() }
    }

    /// Sends bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Sends bytes. Returns false if the server has closed the connection.
    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Sends a request. Adds `Content-Length` if the body is not empty or the method is `POST`.
    pub(crate) fn request(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) {
        let mut bytes = head(method, path, headers);
        if !body.is_empty() || method == "POST" {
            bytes.extend_from_slice(format!("Content-Length: {}\r\n", body.len()).as_bytes());
        }
        bytes.extend_from_slice(b"\r\n");
        bytes.extend_from_slice(body);
        self.send(&bytes);
    }

    /// Reads a response. Returns `None` if the connection ends before the headers are complete.
    pub(crate) fn try_response(&mut self) -> Option<Response> {
        let (status, headers) = self.try_head()?;
        let mut response = Response { status, headers, body: Vec::new() };
        if response.header("transfer-encoding") == Some("chunked") {
            response.body = self.chunks();
        } else if let Some(length) = response.header("content-length") {
            let length = length.parse().unwrap();
            response.body = self.read_exactly(length);
        } else if status >= 200 && status != 204 {
            while self.fill() {}
            response.body = std::mem::take(&mut self.unread);
        }
        Some(response)
    }

    /// Reads a response.
    pub(crate) fn response(&mut self) -> Response {
        self.try_response().unwrap()
    }

    /// Reads the status line and the headers.
    pub(crate) fn try_head(&mut self) -> Option<(u16, Vec<(String, String)>)> {
        let end = loop {
            let found = self.unread.windows(4).position(|window| window == b"\r\n\r\n");
            if let Some(end) = found {
                break end;
            }
            if !self.fill() {
                return None;
            }
        };
        let head = String::from_utf8(self.unread.drain(..end + 4).collect()).unwrap();
        let mut lines = head.trim_end().split("\r\n");
        let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
        let headers = lines
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.to_lowercase(), value.trim().to_owned()))
            .collect();
        Some((status, headers))
    }

    /// Reads this number of bytes.
    pub(crate) fn read_exactly(&mut self, length: usize) -> Vec<u8> {
        while self.unread.len() < length {
            assert!(self.fill(), "the connection ended inside a body");
        }
        self.unread.drain(..length).collect()
    }

    fn chunks(&mut self) -> Vec<u8> {
        let mut body = Vec::new();
        loop {
            let line = self.line();
            let length = usize::from_str_radix(line.trim(), 16).unwrap();
            body.extend(self.read_exactly(length));
            self.line();
            if length == 0 {
                return body;
            }
        }
    }

    fn line(&mut self) -> String {
        loop {
            if let Some(end) = self.unread.windows(2).position(|window| window == b"\r\n") {
                let line = self.unread.drain(..end + 2).collect();
                return String::from_utf8(line).unwrap();
            }
            assert!(self.fill(), "the connection ended inside a line");
        }
    }

    /// Reads more data into `unread`. Returns `false` if the connection was closed or failed.
    pub(crate) fn fill(&mut self) -> bool {
        let mut buffer = [0_u8; 16 * 1024];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return false,
                Ok(count) => {
                    self.unread.extend_from_slice(&buffer[..count]);
                    return true;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    panic!("no data arrived within {WAIT_TIMEOUT:?}")
                }
                Err(_) => return false,
            }
        }
    }

    /// Closes the sending direction.
    pub(crate) fn shutdown_write(&self) {
        self.stream.shutdown(Shutdown::Write).unwrap();
    }
}

/// Returns the request line and the headers, without the empty line at the end.
pub(crate) fn head(method: &str, path: &str, headers: &[(&str, &str)]) -> Vec<u8> {
    let mut text = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\n");
    for (name, value) in headers {
        text.push_str(&format!("{name}: {value}\r\n"));
    }
    text.into_bytes()
}

/// Sends a request on a connection of its own.
pub(crate) fn once(address: SocketAddr, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
    let mut http = Http::connect(address);
    http.request(method, path, headers, body);
    http.response()
}
