//! Finds free TCP ports for servers that cannot choose one themselves, or that must keep theirs across a restart.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::atomic::{AtomicU16, Ordering};

/// The ports are below the ephemeral range, so that a port is still free when its server is restarted.
const PORTS: Range<u16> = 12_000..32_000;

/// Returns a port that was free a moment ago. Different processes start at different ports.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let count = PORTS.end - PORTS.start;
    let begin = u16::try_from(std::process::id() * 61 % u32::from(count)).unwrap();
    let free = (0..count).find_map(|_| {
        let next = NEXT.fetch_add(1, Ordering::Relaxed) % count;
        let port = PORTS.start + (begin + next) % count;
        TcpListener::bind(("127.0.0.1", port)).ok().map(|_| port)
    });
    free.unwrap()
}
