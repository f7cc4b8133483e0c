//! A TCP relay in front of a server, with which tests interrupt the connections to that server.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// Maximum number of bytes that are forwarded in one write.
const BUFFER_BYTES: usize = 16 * 1024;

/// A relay to a local port. Dropping it closes all relayed connections.
pub(crate) struct Wire {
    endpoint: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_cut: bool,
    sockets: Vec<TcpStream>,
}

impl Wire {
    pub(crate) fn to(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap();
        let state = Arc::<Mutex<State>>::default();
        let wire = Self { endpoint, state: state.clone() };
        // the thread ends with the test process
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                // if relaying fails, the socket is closed and the client reads EOF
                drop(relay(client, port, &mut state.lock().unwrap()));
            }
        });
        wire
    }

    pub(crate) fn port(&self) -> u16 {
        self.endpoint.port()
    }

    /// Closes all connections. New connections are closed immediately.
    pub(crate) fn cut(&self) {
        let mut state = self.state.lock().unwrap();
        state.is_cut = true;
        for socket in state.sockets.drain(..) {
            drop(socket.shutdown(Shutdown::Both));
        }
    }

    /// Accepts new connections again after [`Self::cut`].
    pub(crate) fn reconnect(&self) {
        self.state.lock().unwrap().is_cut = false;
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
    state.sockets.extend([client.try_clone()?, server.try_clone()?]);
    let reverse = (server.try_clone()?, client.try_clone()?);
    for (from, to) in [(client, server), reverse] {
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
