//! Simulates network failures between the nodes of a cluster that runs on one machine.
//!
//! Every connection between nodes goes through a relay.
//!
//! A relay can stall one direction of traffic, like a network failure. It can also stall outbound connections,
//! like a firewall. No data is lost and no connection is refused: held data is delivered when the interruption ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use crate::{free_port, within};

/// A direction between two nodes: sender and receiver.
type Direction = (u64, u64);

/// The current interruptions.
#[derive(Default)]
struct Interruptions {
    /// Directions in which no data is delivered.
    directions: BTreeSet<Direction>,
    /// Connections that are blocked in both directions, as (dialer, peer).
    connections: BTreeSet<Direction>,
}

impl Interruptions {
    fn blocks(&self, direction: Direction, connection: Direction) -> bool {
        self.directions.contains(&direction) || self.connections.contains(&connection)
    }
}

/// Bytes that a relay holds in each direction of a connection.
const BUFFER_BYTES: usize = 16 * 1024;

/// How long to look for the process that opened a connection. It may not be a node.
const OWNER_LOOKUP_LIMIT: Duration = Duration::from_secs(2);

/// Relays in front of the peer listeners of some nodes.
pub struct Net {
    routes: Arc<BTreeMap<u64, RelayRoute>>,
    interruptions: watch::Sender<Interruptions>,
    // must be dropped last, because it runs the relays
    _runtime: Runtime,
}

/// The actual address of a node's peer listener, and its relay's address, which the node advertises instead.
#[derive(Clone, Copy, Debug)]
struct RelayRoute {
    real: SocketAddr,
    advertised: SocketAddr,
}

impl Net {
    /// Creates relays for these nodes, without interruptions.
    pub(crate) fn between(nodes: &[u64]) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut listeners = Vec::new();
        let mut routes = BTreeMap::new();
        for node in nodes {
            let relay = TcpListener::bind("127.0.0.1:0").unwrap();
            let route = RelayRoute {
                real: format!("127.0.0.{node}:{}", free_port()).parse().unwrap(),
                advertised: relay.local_addr().unwrap(),
            };
            routes.insert(*node, route);
            listeners.push((*node, relay));
        }
        let routes = Arc::new(routes);
        let (interruptions, _) = watch::channel(Interruptions::default());
        for (node, listener) in listeners {
            runtime.spawn(relay(node, listener, routes.clone(), interruptions.subscribe()));
        }
        Self { routes, interruptions, _runtime: runtime }
    }

    /// Returns the settings that a node needs to use its relay.
    pub fn settings(&self, node: u64) -> [String; 2] {
        let route = self.routes[&node];
        [format!("peer.listen={}", route.real), format!("peer.advertise={}", route.advertised)]
    }

    /// Interrupts all connections from and to a node.
    pub fn isolate(&self, node: u64) {
        self.interruptions.send_modify(|interruptions| {
            for other in self.routes.keys().filter(|other| **other != node) {
                interruptions.directions.extend([(node, *other), (*other, node)]);
            }
        });
    }

    /// Interrupts the connections that a node opens. Other nodes can still connect to it.
    pub fn block_outbound(&self, node: u64) {
        self.interruptions.send_modify(|interruptions| {
            let others = self.routes.keys().filter(|other| **other != node);
            interruptions.connections.extend(others.map(|other| (node, *other)));
        });
    }

    /// Interrupts the connections that other nodes open to a node. It can still connect to them.
    pub fn block_inbound(&self, node: u64) {
        self.interruptions.send_modify(|interruptions| {
            let others = self.routes.keys().filter(|other| **other != node);
            interruptions.connections.extend(others.map(|other| (*other, node)));
        });
    }

    /// Ends all interruptions.
    pub fn heal(&self) {
        self.interruptions.send_replace(Interruptions::default());
    }
}

async fn relay(
    node: u64,
    listener: TcpListener,
    routes: Arc<BTreeMap<u64, RelayRoute>>,
    interruptions: watch::Receiver<Interruptions>,
) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        let (inbound, dialer) = listener.accept().await?;
        let (routes, interruptions) = (routes.clone(), interruptions.clone());
        Handle::current().spawn(async move {
            let all_routes = routes.clone();
            let endpoints = [dialer, routes[&node].advertised];
            let found = tokio::task::spawn_blocking(move || find_owner(endpoints, &all_routes));
            // a connection that was not opened by a node gets the sender 0, which is never interrupted
            let from = found.await.ok().flatten().unwrap_or(0);
            let Ok(outbound) = TcpStream::connect(routes[&node].real).await else {
                return;
            };
            let (in_read, in_write) = inbound.into_split();
            let (out_read, out_write) = outbound.into_split();
            let connection = (from, node);
            let reverse = forward((node, from), connection, interruptions.clone(), out_read, in_write);
            Handle::current().spawn(reverse);
            forward(connection, connection, interruptions, in_read, out_write).await;
        });
    }
}

/// Forwards data, and the end of the stream, while the direction is not interrupted.
async fn forward(
    direction: Direction,
    connection: Direction,
    mut interruptions: watch::Receiver<Interruptions>,
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
) {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let read = from.read(&mut buffer).await.unwrap_or(0);
        if interruptions.wait_for(|interruptions| !interruptions.blocks(direction, connection)).await.is_err() {
            return;
        }
        if read == 0 || to.write_all(&buffer[..read]).await.is_err() {
            drop(to.shutdown().await);
            return;
        }
    }
}

/// Calls [`owner`] repeatedly, because the kernel's list of sockets may be incomplete while sockets are opened and
/// closed.
fn find_owner(endpoints: [SocketAddr; 2], routes: &BTreeMap<u64, RelayRoute>) -> Option<u64> {
    within(OWNER_LOOKUP_LIMIT).try_until("the owner of a connection", || owner(endpoints, routes)).ok()
}

/// Returns the node whose process has opened the connection with this source and destination.
fn owner(endpoints: [SocketAddr; 2], routes: &BTreeMap<u64, RelayRoute>) -> Option<u64> {
    let inode = inode(endpoints)?;
    let socket = format!("socket:[{inode}]");
    let processes = fs::read_dir("/proc").ok()?.flatten();
    for process in processes.map(|entry| entry.path()) {
        let Ok(command_line) = fs::read_to_string(process.join("cmdline")) else {
            continue;
        };
        let listens_on = |route: &RelayRoute| command_line.contains(&format!("peer.listen={}\0", route.real));
        let Some((node, _)) = routes.iter().find(|(_, route)| listens_on(route)) else {
            continue;
        };
        let files = fs::read_dir(process.join("fd")).into_iter().flatten();
        let mut files = files.flatten().map(|file| fs::read_link(file.path()));
        if files.any(|file| file.is_ok_and(|file| file.to_string_lossy() == socket)) {
            return Some(*node);
        }
    }
    None
}

/// Returns the inode of the open socket with this source and destination. The source alone is not unique.
fn inode(endpoints: [SocketAddr; 2]) -> Option<String> {
    let [SocketAddr::V4(source), SocketAddr::V4(destination)] = endpoints else {
        return None;
    };
    let wanted = [source, destination].map(|address| {
        let [a, b, c, d] = address.ip().octets();
        format!("{d:02X}{c:02X}{b:02X}{a:02X}:{:04X}", address.port())
    });
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    table.lines().find_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let inode = *columns.get(9)?;
        (columns[1..3] == wanted && inode != "0").then(|| inode.to_owned())
    })
}
