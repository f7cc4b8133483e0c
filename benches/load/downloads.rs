//! Measures the heartbeats and the memory of a node, first alone, and then while it serves many downloads.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use ampora_test_kit::{Program, Signer, script_of_size};
use anyhow::{Context, ensure};
use clap::Args;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::process::Server;
use super::shares::{AGENTS_PER_SOCKET, Quiet, add_team, heartbeat_p99_us};

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Downloads {
    /// Number of agents that send a heartbeat every ten seconds
    #[arg(long, default_value_t = 10_000)]
    agents: u128,
    /// Number of downloads at the same time
    #[arg(long, default_value_t = 200)]
    downloads: u16,
    /// Seconds of each of the two measurements
    #[arg(long, default_value_t = 30)]
    seconds: u64,
}

impl Downloads {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let server = Server::ampora(None, &[]).await?;
        let (address, node, token) =
            (server.agents_address()?, server.node()?, add_team(&server, "quiet", 1).await?.concat());
        let signer = Signer::new(&Program::new(super::sibling_program("ampora")?));
        signer.upload_script(node, "otelcol@1.0.0", &script_of_size(100_000_000)).succeeded();
        let package = node.get("/packages/otelcol/versions/1.0.0");
        let path = format!("/v1/packages/{}/file", package["files"][0]["sha256"].as_str().context("no file")?);
        let uids = Vec::from_iter(1..=self.agents);
        let joining = uids.chunks(AGENTS_PER_SOCKET).map(|uids| Quiet::join(address, token.clone(), uids.to_vec()));
        let mut quiet = try_join_all(joining).await?;
        server.wait_until_quiet().await?;

        let times = [10, self.seconds].map(Duration::from_secs);
        let alone_us = heartbeat_p99_us(&mut quiet, times).await?;
        let (bytes_before, cpu_before, count) = (server.memory(), server.cpu_seconds()?, self.downloads);
        server.reset_peak_memory()?;
        let hosts = std::thread::spawn(move || download(address, &path, count, times[1]));
        let loaded_us = heartbeat_p99_us(&mut quiet, times).await?;
        hosts.join().map_err(|_| anyhow::anyhow!("the downloads panicked"))??;
        Ok(json!({
            "heartbeat_p99_us": {"alone": alone_us, "with_downloads": loaded_us, "ratio": loaded_us as f64 / alone_us as f64},
            "memory_growth_bytes": server.peak_memory().saturating_sub(bytes_before),
            "bytes_per_second": server.metric("ampora_package_sent_bytes_total").await? / self.seconds as f64,
            "processor_share": (server.cpu_seconds()? - cpu_before) / self.seconds as f64,
        }))
    }
}

/// Keeps `count` downloads going. Real hosts have machines of their own, so this thread yields to the node.
fn download(address: SocketAddr, path: &str, count: u16, length: Duration) -> anyhow::Result<()> {
    rustix::process::setpriority_process(None, 19)?;
    let one = async |number: u16| -> anyhow::Result<Infallible> {
        // A node gives one sender only a few downloads, so each has an address of its own.
        let ([high, low], socket) = (number.to_be_bytes(), TcpSocket::new_v4()?);
        socket.bind(([127, 1, high, low], 0).into())?;
        let (mut stream, mut buffer) = (socket.connect(address).await?, vec![0; 256 * 1024]);
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut buffer[..12]).await?;
        ensure!(buffer.starts_with(b"HTTP/1.1 200"), "a download was refused");
        while stream.read(&mut buffer).await? > 0 {}
        anyhow::bail!("a download has ended too early")
    };
    let mut all: FuturesUnordered<_> = (1..=count).map(one).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let first_end = runtime.block_on(async { tokio::time::timeout(length, all.next()).await });
    first_end.ok().flatten().transpose().map(drop)
}
