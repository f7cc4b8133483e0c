//! A TCP connection to a server that tests can interrupt.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// Bytes that are forwarded at a time.
const BUFFER_BYTES: usize = 16 * 1024;

/// A connection to a server. Dropping it closes it.
pub(crate) struct Wire {
    endpoint: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_cut: bool,
    ends: Vec<TcpStream>,
}

impl Wire {
    pub(crate) fn to(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("an address");
        let endpoint = listener.local_addr().expect("an address");
        let state = Arc::<Mutex<State>>::default();
        let wire = Self {
            endpoint,
            state: state.clone(),
        };
        // the thread ends with the test process
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                // a client whose connection is refused sees the end of the stream
                drop(relay(client, port, &mut state.lock().expect("unpoisoned")));
            }
        });
        wire
    }

    pub(crate) fn port(&self) -> u16 {
        self.endpoint.port()
    }

    /// Closes all connections. New connections are closed immediately.
    pub(crate) fn cut(&self) {
        let mut state = self.state.lock().expect("unpoisoned");
        state.is_cut = true;
        for end in state.ends.drain(..) {
            drop(end.shutdown(Shutdown::Both));
        }
    }

    pub(crate) fn reconnect(&self) {
        self.state.lock().expect("unpoisoned").is_cut = false;
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.cut();
    }
}

fn relay(client: TcpStream, port: u16, state: &mut State) -> io::Result<()> {
    if state.is_cut {
        return Ok(());
    }
    let server = TcpStream::connect(("127.0.0.1", port))?;
    state
        .ends
        .extend([client.try_clone()?, server.try_clone()?]);
    let back = (server.try_clone()?, client.try_clone()?);
    for (from, to) in [(client, server), back] {
        thread::spawn(move || forward(from, to));
    }
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    drop(to.shutdown(Shutdown::Both));
    drop(from.shutdown(Shutdown::Both));
}
