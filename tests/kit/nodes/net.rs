//! Simulates network failures between the nodes of a cluster that runs on one machine.
//!
//! Every connection between nodes goes through a relay.
//!
//! A relay can stall one direction of traffic, like a network failure. It can also stall outbound connections,
//! like a firewall. No data is lost and no connection is refused: held data is delivered when the interruption ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::free_port;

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

/// How often to look for the process that opened a connection. It may not be a node.
const OWNER_LOOKUPS_MAX: usize = 20;
/// The pause between two of those lookups.
const OWNER_LOOKUP_PAUSE: Duration = Duration::from_millis(20);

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
        let nodes = Arc::new(Nodes { routes: routes.clone(), processes: Mutex::default() });
        for (node, listener) in listeners {
            runtime.spawn(relay(node, listener, nodes.clone(), interruptions.subscribe()));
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
    nodes: Arc<Nodes>,
    interruptions: watch::Receiver<Interruptions>,
) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        let (inbound, dialer) = listener.accept().await?;
        let (nodes, interruptions) = (nodes.clone(), interruptions.clone());
        Handle::current().spawn(async move {
            let route = nodes.routes[&node];
            // a connection that was not opened by a node gets the sender 0, which is never interrupted
            let from = nodes.find_owner(&inbound, [dialer, route.advertised]).await.unwrap_or(0);
            let Ok(outbound) = TcpStream::connect(route.real).await else {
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

/// Finds out which node has opened a connection. That must be quick: a node that waits too long dials again, and so
/// slows down the lookups for nodes whose connections are not interrupted.
struct Nodes {
    routes: Arc<BTreeMap<u64, RelayRoute>>,
    /// The folder in `/proc` of each node, as it was last found.
    processes: Mutex<Vec<(u64, PathBuf)>>,
}

impl Nodes {
    /// Calls [`Self::owner`] repeatedly, because the kernel's list of sockets may be incomplete while sockets are opened
    /// and closed. Gives up once the dialer has closed its socket, which then has no owner.
    async fn find_owner(self: Arc<Self>, inbound: &TcpStream, endpoints: [SocketAddr; 2]) -> Option<u64> {
        for _ in 0..OWNER_LOOKUPS_MAX {
            if inbound.ready(Interest::READABLE | Interest::WRITABLE).await.ok()?.is_read_closed() {
                break;
            }
            let nodes = self.clone();
            if let Some(node) = spawn_blocking(move || nodes.owner(endpoints)).await.ok()? {
                return Some(node);
            }
            tokio::time::sleep(OWNER_LOOKUP_PAUSE).await;
        }
        None
    }

    /// Returns the node whose process has opened the connection with this source and destination.
    fn owner(&self, endpoints: [SocketAddr; 2]) -> Option<u64> {
        let socket = format!("socket:[{}]", inode(endpoints)?);
        let owner_among = |processes: Vec<(u64, PathBuf)>| {
            processes.into_iter().find(|(_, process)| has_open(process, &socket)).map(|(node, _)| node)
        };
        let known = self.processes.lock().unwrap().clone();
        owner_among(known).or_else(|| {
            let current = self.find_processes();
            self.processes.lock().unwrap().clone_from(&current);
            owner_among(current)
        })
    }

    /// Searches all processes of the machine for the nodes.
    fn find_processes(&self) -> Vec<(u64, PathBuf)> {
        let with_node = |process: PathBuf| {
            let command_line = fs::read_to_string(process.join("cmdline")).ok()?;
            let listens_on = |route: &RelayRoute| command_line.contains(&format!("peer.listen={}\0", route.real));
            self.routes.iter().find(|(_, route)| listens_on(route)).map(|(node, _)| (*node, process))
        };
        fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| with_node(entry.path())).collect()
    }
}

/// Returns whether the process with this folder in `/proc` has a socket open.
fn has_open(process: &Path, socket: &str) -> bool {
    let mut files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket))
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
    let table = BufReader::new(fs::File::open("/proc/net/tcp").ok()?);
    table.lines().map_while(Result::ok).find_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let inode = *columns.get(9)?;
        (columns[1..3] == wanted && inode != "0").then(|| inode.to_owned())
    })
}
