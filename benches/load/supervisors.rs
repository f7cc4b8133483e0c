//! Compares `ampora-supervisor` with the stock supervisor. Both run the same collector for one node, at the same time.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_test_kit::{Node, Process, TIMEOUT, free_port, memory_bytes, runs, within};
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Supervisors {
    /// The folder with `opampsupervisor` and `otelcol-quiet`, which `tests/interop/build.sh` prints
    #[arg(long)]
    programs: PathBuf,
    /// Number of changes of the configuration
    #[arg(long, default_value_t = 9)]
    changes: usize,
    /// Seconds without a change
    #[arg(long, default_value_t = 90)]
    seconds: u64,
}

struct Host {
    name: &'static str,
    process: Process,
    port: u16,
    gaps_us: Vec<u64>,
}

impl Supervisors {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (server, ours) = (Server::ampora(None, &[]).await?, super::sibling_program("ampora-supervisor")?);
        let node = server.node()?;
        let mut hosts = [
            self.start(node, "ours", &ours, &["run", "--allow-root"])?,
            self.start(node, "stock", &self.programs.join("opampsupervisor"), &[])?,
        ];
        for number in 0..=self.changes {
            for host in &mut hosts {
                host.change(node, number).await?;
            }
        }
        let used = || hosts.iter().map(|host| cpu_ns(host.process.pid())).collect::<anyhow::Result<Vec<_>>>();
        let before = used()?;
        tokio::time::sleep(Duration::from_secs(self.seconds)).await;
        let (after, mut results) = (used()?, json!({}));
        for (index, Host { name, process, gaps_us, .. }) in hosts.iter_mut().enumerate() {
            gaps_us.sort_unstable();
            results[*name] = json!({
                "resident_bytes": memory_bytes(process.pid(), "VmRSS"),
                "idle_cpu_us": after[index].saturating_sub(before[index]) / 1000,
                "port_closed_us": gaps_us.get(gaps_us.len() / 2),
            });
        }
        Ok(results)
    }

    fn start(&self, node: &Node, name: &'static str, program: &Path, arguments: &[&str]) -> anyhow::Result<Host> {
        let (home, port) = (node.home().join(name), free_port());
        let settings = json!({
            "server": {"endpoint": node.opamp_url()},
            "capabilities": {"accepts_remote_config": true, "reports_available_components": true},
            "agent": {
                "executable": self.programs.join("otelcol-quiet"),
                "config_apply_timeout": "2s",
                "description": {"non_identifying_attributes": {"conf": name}},
            },
            "storage": {"directory": "store"},
        });
        fs::create_dir(&home)?;
        fs::write(home.join("supervisor.yaml"), settings.to_string())?;
        let words =
            [&[program.to_str().context("the path is no text")?], arguments, &["--config", "supervisor.yaml"]].concat();
        Ok(Host { name, process: Process::with_children(&home, name, &words), port, gaps_us: Vec::new() })
    }
}

impl Host {
    /// Gives the collector other files. From the second time on, it notes how long its port was closed.
    async fn change(&mut self, node: &Node, number: usize) -> anyhow::Result<()> {
        let (name, port, api) = (self.name, self.port, node.within(TIMEOUT));
        let yaml = format!(
            "receivers: {{otlp: {{protocols: {{http: {{endpoint: '127.0.0.1:{port}'}}}}}}}}\nexporters: {{nop/{number}: }}\n\
             service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [nop/{number}]}}}}}}\n"
        );
        let assigning = tokio::task::spawn_blocking(move || api.assign(name, &yaml));
        let becomes = async |is_open| {
            let is_so = async || TcpStream::connect(("127.0.0.1", port)).await.is_ok() == is_open;
            within(TIMEOUT)
                .every(Duration::from_millis(1))
                .until_async("the port", is_so)
                .await
                .map(|()| SystemClock.micros())
        };
        let (closed_at, opened_at) = (becomes(false).await?, becomes(true).await?);
        self.gaps_us.extend((number > 0).then(|| opened_at - closed_at));
        let hash = assigning.await?;
        node.until_agents("the host has confirmed", |agents| agents.iter().any(|agent| runs(agent, &hash)));
        Ok(())
    }
}

/// Returns the processor time of all threads of a process. The usual ticks are too coarse for an idle one.
fn cpu_ns(pid: u32) -> anyhow::Result<u64> {
    let of_thread = |thread: std::io::Result<fs::DirEntry>| {
        let text = fs::read_to_string(thread?.path().join("schedstat"))?;
        Ok(text.split(' ').next().unwrap_or_default().parse::<u64>()?)
    };
    fs::read_dir(format!("/proc/{pid}/task"))?.map(of_thread).sum()
}
