//! The accept loop shared by all listeners.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use crate::tasks::{TaskName, Tasks, isolate};

/// The pause after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Spawns a task that passes each connection to `on_accept` and each error to `on_error`, until `tasks` is stopped.
///
/// A panic in `on_accept` closes only that connection.
pub fn accept(
    listener: TcpListener,
    tasks: &Tasks,
    on_error: impl Fn(&io::Error) + Send + 'static,
    on_accept: impl Fn(TcpStream, SocketAddr) + Send + 'static,
) {
    let stopping = tasks.stopping();
    let accepting = async move {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    // Messages are small and sensitive to latency.
                    drop(stream.set_nodelay(true));
                    isolate(TaskName::ShortLived, || on_accept(stream, peer));
                }
                Err(error) => {
                    on_error(&error);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    };
    tasks.spawn_critical("accept loop", async move {
        tokio::select! {
            () = accepting => {}
            () = stopping.cancelled() => {}
        }
    });
}
