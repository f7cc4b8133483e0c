//! Fills a sample to its limits, through the temporary tap of a made-up agent.

use ampora_api_types::client::Client;
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::samples::{NewSample, SHOW_SAMPLE, Sample, SampleState, TAKE_SAMPLE};
use ampora_base::clock::SystemClock;
use ampora_fleet::state::limits::SAMPLE_RECORDS_MAX;
use ampora_flow::{TAP_POINTS_HEADER, TAPS_PATH};
use ampora_proto::capabilities::agent::{
    ACCEPTS_REMOTE_CONFIG, REPORTS_AVAILABLE_COMPONENTS, REPORTS_OWN_METRICS, REPORTS_REMOTE_CONFIG, REPORTS_STATUS,
};
use ampora_proto::wire;
use ampora_samples::SampleFile;
use ampora_simulate::made_up_logs;
use ampora_test_kit::requests;
use ampora_time::Clock;
use anyhow::ensure;
use futures_util::SinkExt;
use prost::Message as _;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use super::cluster::WAIT;
use super::process::Server;
use super::shares::{Socket, connect, receive};

/// The content of a sample.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Records {
    /// Logs whose bodies are lists of empty values, which take much more memory once they are decoded.
    EmptyValues,
    /// The logs of simulated collectors.
    Realistic,
}

impl Records {
    fn request(self) -> anyhow::Result<Vec<u8>> {
        if matches!(self, Self::Realistic) {
            return Ok(made_up_logs(20, SystemClock.wall_time()));
        }
        let record = json!({"body": {"arrayValue": {"values": vec![json!({"stringValue": ""}); 129]}}});
        let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": vec![record; 1000]}]}]});
        Ok(SampleFile::parse(&request.to_string())?.batches[0].encode())
    }
}

/// Creates the group `name` with the configuration of the same name and one agent, and takes a sample of it.
pub(super) async fn take(
    server: &Server,
    administrator: &Client,
    agent_token: &str,
    name: &str,
    records: Records,
) -> anyhow::Result<Sample> {
    let group = PutGroup { samples: Some(Switch::On), ..requests::assigning_at_once(name, "*") };
    administrator.call_once(requests::put_group(name, &group), None).await?;
    let mut socket = connect(server.agents_address()?, agent_token).await?;
    let wanted = NewSample { records: Some(SAMPLE_RECORDS_MAX), allow_restarts: true, ..NewSample::default() };
    let open = async || anyhow::Ok(administrator.call_once(TAKE_SAMPLE.at([name]).body(&wanted), None).await?.body);
    let opening = async { Ok(WAIT.until_async("an agent to tap", open).await?) };
    let (sample, credential) = tokio::try_join!(opening, apply_offers_until_tapped(&mut socket))?;
    let url = format!("http://{}{TAPS_PATH}", server.agents_address()?);
    let http = reqwest::Client::new();
    let body = records.request()?;
    let fill = async || {
        let request =
            http.post(&url).header("authorization", &credential).header("content-type", "application/x-protobuf");
        let request = request.header(TAP_POINTS_HEADER, r#"[{"signal": "logs", "components": ["otlp"]}]"#);
        request.body(body.clone()).send().await?.error_for_status()?;
        let sample = server.call(SHOW_SAMPLE.at([&sample.id])).await?;
        ensure!(sample.state == SampleState::Closed, "it has {} records", sample.records);
        Ok(sample)
    };
    Ok(WAIT.until_async("a full sample", fill).await?)
}

/// Acts as an agent until it is offered a tap. Returns the credential for its telemetry.
async fn apply_offers_until_tapped(socket: &mut Socket) -> anyhow::Result<String> {
    let kinds = [("receivers", &["otlp"][..]), ("processors", &["batch", "filter"]), ("exporters", &["otlphttp"])];
    let components = kinds.map(|(kind, names)| {
        let sub_component_map = names.iter().map(|&name| (name.to_owned(), Default::default())).collect();
        (kind.to_owned(), wire::ComponentDetails { sub_component_map, ..Default::default() })
    });
    let mut report = wire::AgentToServer {
        instance_uid: vec![1; 16].into(),
        capabilities: REPORTS_STATUS
            | ACCEPTS_REMOTE_CONFIG
            | REPORTS_REMOTE_CONFIG
            | REPORTS_OWN_METRICS
            | REPORTS_AVAILABLE_COMPONENTS,
        agent_description: Some(Default::default()),
        available_components: Some(wire::AvailableComponents { components: components.into(), hash: "1".into() }),
        remote_config_status: Some(Default::default()),
        ..Default::default()
    };
    let mut credential = String::new();
    loop {
        socket.send(Message::binary([vec![0], report.encode_to_vec()].concat())).await?;
        report.sequence_num += 1;
        let reply = receive(socket).await?;
        if let Some(header) = reply.connection_settings.and_then(|offers| offers.own_metrics?.headers?.headers.pop()) {
            credential = header.value;
        }
        if let Some(offer) = reply.remote_config {
            let files = offer.config.unwrap_or_default().config_map;
            if files.values().any(|file| String::from_utf8_lossy(&file.body).contains(TAPS_PATH)) {
                return Ok(credential);
            }
            let status = report.remote_config_status.get_or_insert_default();
            status.last_remote_config_hash = offer.config_hash;
            status.set_status(wire::RemoteConfigStatuses::Applied);
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
}
