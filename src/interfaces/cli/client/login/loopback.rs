//! Receives the code of `ampora login` from the browser, at a loopback port (RFC 8252 §7.3).

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use ampora_api_types::problem::Code;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::CliError;
use crate::client::error::ClientError;

/// The time in which the user must sign in.
const SIGN_IN_TIMEOUT: Duration = Duration::from_mins(10);

/// The timeout for reading the head of a request. It is needed because browsers also open connections that they never
/// use.
const HEAD_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum size of a request head. Browsers include the cookies of every application on localhost.
const HEAD_BYTES_MAX: u64 = 64 * 1024;

/// A listener on a free port.
pub(super) struct Loopback {
    listener: TcpListener,
    pub(super) port: u16,
}

impl Loopback {
    pub(super) async fn open() -> Result<Self, CliError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed)?;
        Ok(Self { port: listener.local_addr().map_err(failed)?.port(), listener })
    }

    /// Waits until `redeem` accepts a code. Any program and any web page can send one, so a wrong code is ignored.
    pub(super) async fn wait<T>(self, redeem: impl AsyncFn(&str) -> Result<T, ClientError>) -> Result<T, CliError> {
        let waiting = async {
            loop {
                let (mut stream, _) = self.listener.accept().await.map_err(failed)?;
                let Ok(Some(code)) = timeout(HEAD_TIMEOUT, read_code(&mut stream)).await else {
                    continue;
                };
                let result = redeem(&code).await;
                answer(&mut stream, result.is_ok()).await;
                let is_wrong = |error: &ClientError| {
                    error.is_refused_with(Code::Unauthenticated) || error.is_refused_with(Code::TooManyAttempts)
                };
                if !result.as_ref().is_err_and(is_wrong) {
                    return result.map_err(CliError::from);
                }
            }
        };
        timeout(SIGN_IN_TIMEOUT, waiting)
            .await
            .map_err(|_| CliError::Failed("nobody signed in within 10 minutes".to_owned()))?
    }
}

/// Reads the head of the request `GET /?code=CODE`. A code has no character that a URL escapes.
async fn read_code(stream: &mut TcpStream) -> Option<String> {
    let mut lines = BufReader::new(stream.take(HEAD_BYTES_MAX)).split(b'\n');
    let first = String::from_utf8(lines.next_segment().await.ok()??).ok()?;
    // Closing a connection with unread data would reset it before the browser has read the answer.
    while !lines.next_segment().await.ok()??.trim_ascii().is_empty() {}
    Some(first.strip_prefix("GET /?code=")?.split(' ').next()?.to_owned())
}

async fn answer(stream: &mut TcpStream, is_signed_in: bool) {
    let (status, text) = if is_signed_in {
        ("200 OK", "The command line is signed in. You can close this tab.")
    } else {
        ("400 Bad Request", "The command line is not signed in. Open the link in the terminal again.")
    };
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n", text.len());
    // The result does not depend on whether the browser shows it.
    drop(stream.write_all(format!("{head}Connection: close\r\n\r\n{text}").as_bytes()).await);
}

fn failed(error: io::Error) -> CliError {
    CliError::Failed(format!("cannot wait for the browser at a loopback port: {error}\nhint: use --paste"))
}
