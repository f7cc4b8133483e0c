//! Compares agents that have a credential of their own with agents that share a token: the memory of a node that has
//! loaded them, and the processor time in which they all reconnect.

use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_base::entropy;
use ampora_credentials::AgentSecret;
use ampora_credentials::issuance::{self, Issued, NewProof, Request};
use ampora_proto::capabilities::agent::REPORTS_STATUS;
use ampora_proto::wire;
use anyhow::{Context, ensure};
use clap::Args;
use futures_util::{SinkExt, StreamExt, TryStreamExt, stream};
use prost::Message as _;
use rcgen::{CertificateParams, KeyPair};
use reqwest::StatusCode;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use uuid::Uuid;

use super::process::Server;

/// The number of agents that enroll or connect at the same time.
const CONCURRENCY: usize = 64;

/// The wait after the node has deferred a request for a credential.
const RETRY_DELAY: Duration = Duration::from_millis(200);

const SETTINGS: [&str; 4] = [
    "opamp.auth=token",
    "opamp.accept_rate_per_second=1000000",
    "opamp.tls.cert_file=cert.pem",
    "opamp.tls.key_file=key.pem",
];

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Credentials {
    /// Number of agents
    #[arg(long, default_value_t = 10_000)]
    agents: u32,
    /// How often all agents reconnect; the result is the median
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

/// The way in which agents authenticate.
#[derive(Clone, Copy)]
enum Scheme {
    Token,
    Secret,
    TokenOverTls,
    Certificate,
}

/// The results for one scheme.
struct Cost {
    bytes: u64,
    cpu_seconds: f64,
}

/// An agent that can connect.
struct Agent {
    uid: Uuid,
    bearer: Option<String>,
    tls: Option<ClientConfig>,
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

impl Credentials {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let compare = async |shared, own| {
            let (shared, own) = (self.measure(shared).await?, self.measure(own).await?);
            anyhow::Ok(json!({
                "added_bytes_per_agent": (own.bytes as f64 - shared.bytes as f64) / f64::from(self.agents),
                "reconnect_cpu_seconds": {"shared": shared.cpu_seconds, "own": own.cpu_seconds},
                "reconnect_ratio": own.cpu_seconds / shared.cpu_seconds,
            }))
        };
        Ok(json!({
            "agents": self.agents,
            "secrets": compare(Scheme::Token, Scheme::Secret).await?,
            "certificates": compare(Scheme::TokenOverTls, Scheme::Certificate).await?,
        }))
    }

    async fn measure(&self, scheme: Scheme) -> anyhow::Result<Cost> {
        let (home, pair) = (tempfile::tempdir()?, rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?);
        std::fs::write(home.path().join("cert.pem"), pair.cert.pem())?;
        std::fs::write(home.path().join("key.pem"), pair.signing_key.serialize_pem())?;
        let is_tls = matches!(scheme, Scheme::TokenOverTls | Scheme::Certificate);
        let settings = if is_tls { &SETTINGS[..] } else { &SETTINGS[..2] };
        let server = Server::with_home(home, None, settings).await?;

        let token = NewEnrollmentToken { name: "load".into(), ..NewEnrollmentToken::default() };
        let token = server.call(CREATE_ENROLLMENT_TOKEN.call().body(&token)).await?.token.context("no token")?;
        let mut roots = RootCertStore::empty();
        roots.add(pair.cert.der().clone())?;
        let trusted = reqwest::Certificate::from_der(pair.cert.der())?;
        let issuer = Issuer {
            http: reqwest::Client::builder().no_proxy().tls_certs_only([trusted]).build()?,
            url: format!("{}://{}/v1/opamp", if is_tls { "https" } else { "http" }, server.agents_address()?),
            token,
            roots: roots.into(),
        };
        let enrolling =
            stream::iter(1..=self.agents).map(|number| issuer.enroll(Uuid::from_u128(number.into()), scheme));
        let agents: Vec<Agent> = enrolling.buffer_unordered(CONCURRENCY).try_collect().await?;
        connect_all(&server, &agents).await?;

        // A new process holds the agents, but nothing that enrolling has left behind.
        let server = Server::with_home(server.stop().await?, None, settings).await?;
        server.wait_until_quiet().await?;
        let (bytes, mut rounds) = (server.memory(), Vec::new());
        for _ in 0..self.rounds {
            rounds.push(connect_all(&server, &agents).await?);
        }
        rounds.sort_by(f64::total_cmp);
        Ok(Cost { bytes, cpu_seconds: *rounds.get(rounds.len() / 2).context("no round")? })
    }
}

/// Connects all agents, and disconnects them again. Returns the processor time of the first part, in seconds.
async fn connect_all(server: &Server, agents: &[Agent]) -> anyhow::Result<f64> {
    let before = server.cpu_seconds()?;
    let connecting = stream::iter(agents).map(|agent| agent.connect(server));
    let sockets: Vec<_> = connecting.buffer_unordered(CONCURRENCY).try_collect().await?;
    server.wait_until_quiet().await?;
    let used = server.cpu_seconds()? - before;
    drop(sockets);
    server.wait_until_quiet().await?;
    Ok(used)
}

/// A client that requests credentials.
struct Issuer {
    http: reqwest::Client,
    url: String,
    token: String,
    roots: Arc<RootCertStore>,
}

impl Issuer {
    async fn enroll(&self, uid: Uuid, scheme: Scheme) -> anyhow::Result<Agent> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let tls = tls.with_root_certificates(Arc::clone(&self.roots));
        let (bearer, mut tls) = match scheme {
            Scheme::Token => (Some(self.token.clone()), None),
            Scheme::TokenOverTls => (Some(self.token.clone()), Some(tls.with_no_client_auth())),
            Scheme::Secret => {
                let secret = AgentSecret { agent: uid, random: entropy::bytes() };
                self.request(uid, NewProof::SecretSha256(hex::encode(secret.hash()))).await?;
                (Some(secret.to_text()), None)
            }
            Scheme::Certificate => {
                let key = KeyPair::generate()?;
                let request = CertificateParams::default().serialize_request(&key)?.pem()?;
                let issued = self.request(uid, NewProof::CertificateRequest(request)).await?;
                let chain = vec![CertificateDer::from_pem_slice(issued.certificate.unwrap_or_default().as_bytes())?];
                (None, Some(tls.with_client_auth_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))?))
            }
        };
        if let Some(tls) = &mut tls {
            // Supervisors make a full handshake each time.
            tls.resumption = rustls::client::Resumption::disabled();
        }
        Ok(Agent { uid, bearer, tls })
    }

    async fn request(&self, instance_uid: Uuid, proof: NewProof) -> anyhow::Result<Issued> {
        let body = json!(Request { instance_uid, token: Some(self.token.clone()), proof: Some(proof) }).to_string();
        loop {
            let request = self.http.post(&self.url).header("content-type", issuance::CONTENT_TYPE);
            let response = request.body(body.clone()).send().await?;
            if response.status() != StatusCode::SERVICE_UNAVAILABLE {
                return Ok(response.error_for_status()?.json().await?);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Agent {
    /// Opens a WebSocket, and describes the agent to the server.
    async fn connect(&self, server: &Server) -> anyhow::Result<WebSocketStream<Box<dyn Stream>>> {
        let tcp = TcpStream::connect(server.agents_address()?).await?;
        tcp.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => {
                Box::new(TlsConnector::from(Arc::new(tls.clone())).connect("127.0.0.1".try_into()?, tcp).await?)
            }
            None => Box::new(tcp),
        };
        let mut request = server.agents.as_str().into_client_request()?;
        if let Some(bearer) = &self.bearer {
            request.headers_mut().insert("authorization", format!("Bearer {bearer}").parse()?);
        }
        let (mut socket, _) = tokio_tungstenite::client_async(request, stream).await?;
        let message = wire::AgentToServer {
            instance_uid: self.uid.as_bytes().to_vec().into(),
            capabilities: REPORTS_STATUS,
            agent_description: Some(wire::AgentDescription::default()),
            ..Default::default()
        };
        socket.send(Message::binary([&[0][..], &message.encode_to_vec()].concat())).await?;
        let reply = socket.next().await.context("the server has closed the connection")??.into_data();
        let reply = wire::ServerToAgent::decode(reply.get(1..).unwrap_or_default())?;
        ensure!(reply.error_response.is_none(), "the agent was refused: {reply:?}");
        Ok(socket)
    }
}
