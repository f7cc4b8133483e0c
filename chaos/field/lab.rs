//! The test network: a namespace for each node and one for the agents and the operator, all connected to a bridge
//! that can drop packets.
//!
//! A node is identified by its *slot*, a number that determines its namespace and its address.
//!
//! The network is created in namespaces that end with the process, so no cleanup is needed.

use std::process::Command;

use anyhow::{Context, bail};
use serde_json::Value;

/// The namespace of the agents and the operator.
pub(crate) const AGENTS: &str = "agents";

/// The namespace of the bridge.
const BASE: &str = "base";

/// One direction of the link between two nodes, as the slots `(sender, receiver)`.
pub(crate) type Direction = (u64, u64);

/// The nftables rules. They drop packets on the bridge, so senders get no error.
///
/// Only IP packets are dropped. If ARP packets were dropped too, a node that cannot receive would soon be unable to
/// send, and a one-way partition would become a two-way partition.
const RULES: &str = "
table bridge field {
    set nodes { type ifname; }
    set cut { type ifname . ifname; }
    set lossy { type ifname . ifname; }
    counter peers { }
    chain between {
        type filter hook forward priority 0; policy accept;
        meta protocol ip iifname . oifname @cut drop
        meta protocol ip iifname . oifname @lossy numgen random mod 100 < 30 drop
        iifname @nodes oifname @nodes counter name peers
    }
}";

/// Percentage of packets that [`drop_at_random`] drops. Must match the number in [`RULES`].
pub(crate) const LOSS_PERCENT: u32 = 30;

/// Returns the namespace of a node.
pub(crate) fn namespace(slot: u64) -> String {
    format!("node-{slot}")
}

/// Returns the address of a node.
pub(crate) fn address(slot: u64) -> String {
    format!("10.77.0.{slot}")
}

fn port(slot: u64) -> String {
    format!("to-{slot}")
}

/// Runs a command and returns its output. Fails if the command fails.
pub(crate) fn run(program: &str, args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(args).output().with_context(|| format!("cannot start `{program}`"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("{program} {}: {}", args.join(" "), stderr.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command line that is split at spaces.
fn run_line(words: &str) -> anyhow::Result<()> {
    let words: Vec<&str> = words.split(' ').collect();
    let (program, args) = words.split_first().context("the command line is empty")?;
    run(program, args).map(drop)
}

/// Creates the network with this number of nodes. The process must run in new namespaces of its own.
pub(crate) fn create(nodes: u64) -> anyhow::Result<()> {
    run_line("mount -t tmpfs field /run")?;
    std::fs::create_dir_all("/run/netns")?;
    run_line(&format!("ip netns attach {BASE} {}", std::process::id()))?;
    run_line("ip link set lo up")?;
    run_line("ip link add bridge type bridge")?;
    run_line("ip link set bridge up")?;
    let node = |slot| (namespace(slot), port(slot), address(slot));
    let agents = (AGENTS.to_owned(), "to-agents".to_owned(), address(100));
    for (netns, port, address) in (1..=nodes).map(node).chain([agents]) {
        run_line(&format!("ip netns add {netns}"))?;
        run_line(&format!("ip link add {port} type veth peer name eth0 netns {netns}"))?;
        run_line(&format!("ip link set {port} master bridge up"))?;
        run_line(&format!("ip -n {netns} link set lo up"))?;
        run_line(&format!("ip -n {netns} link set eth0 up"))?;
        run_line(&format!("ip -n {netns} address add {address}/24 dev eth0"))?;
    }
    run("nft", &[RULES])?;
    for slot in 1..=nodes {
        let element = format!("add element bridge field nodes {{ \"{}\" }}", port(slot));
        run("nft", &[&element])?;
    }
    Ok(())
}

fn run_nft_in_base(args: &[&str]) -> anyhow::Result<String> {
    let mut ip_args = vec!["netns", "exec", BASE, "nft"];
    ip_args.extend(args);
    run("ip", &ip_args)
}

fn add_to_set(set: &str, directions: &[Direction]) -> anyhow::Result<()> {
    let pair = |(from, to): &Direction| format!("\"{}\" . \"{}\"", port(*from), port(*to));
    let pairs: Vec<String> = directions.iter().map(pair).collect();
    let element = format!("add element bridge field {set} {{ {} }}", pairs.join(", "));
    run_nft_in_base(&[&element]).map(drop)
}

/// Drops all packets in these directions.
pub(crate) fn cut(directions: &[Direction]) -> anyhow::Result<()> {
    add_to_set("cut", directions)
}

/// Drops some packets in these directions.
pub(crate) fn drop_at_random(directions: &[Direction]) -> anyhow::Result<()> {
    add_to_set("lossy", directions)
}

/// Limits the packets from one node to another to 64 kbit/s. Packets to other addresses are not delayed.
pub(crate) fn throttle(from: u64, to: u64) -> anyhow::Result<()> {
    let (tc, to) = (format!("tc -n {}", namespace(from)), address(to));
    run_line(&format!("{tc} qdisc add dev eth0 root handle 1: htb"))?;
    run_line(&format!("{tc} class add dev eth0 parent 1: classid 1:1 htb rate 64kbit"))?;
    run_line(&format!("{tc} filter add dev eth0 parent 1: protocol ip u32 match ip dst {to} flowid 1:1"))
}

/// Removes the bandwidth limit that [`throttle`] set on a node.
pub(crate) fn unthrottle(from: u64) -> anyhow::Result<()> {
    run_line(&format!("tc -n {} qdisc del dev eth0 root", namespace(from)))
}

/// Stops dropping packets: undoes [`cut`] and [`drop_at_random`].
pub(crate) fn heal() -> anyhow::Result<()> {
    for set in ["cut", "lossy"] {
        run_nft_in_base(&["flush", "set", "bridge", "field", set])?;
    }
    Ok(())
}

/// Returns the number of bytes that were sent between nodes so far.
pub(crate) fn bytes_between_nodes() -> anyhow::Result<u64> {
    let text = run_nft_in_base(&["-j", "list", "counter", "bridge", "field", "peers"])?;
    let listing: Value = serde_json::from_str(&text)?;
    let objects = listing["nftables"].as_array().into_iter().flatten();
    let mut bytes = objects.filter_map(|object| object["counter"]["bytes"].as_u64());
    bytes.next().context("the bridge has no byte counter")
}
