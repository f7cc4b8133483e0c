//! Clients for the listeners: raw TCP, HTTP/1.1, HTTP/2 and WebSocket, with and without TLS.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use ampora_proto::wire;
use ampora_test_kit::TIMEOUT;
use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use reqwest::{Certificate, Client, ClientBuilder, Response};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Error, Message},
};

/// Returns the encoded first message of an agent whose instance UID is the byte `number` repeated 16 times.
pub(crate) fn first_message(number: u8) -> Vec<u8> {
    let message = wire::AgentToServer {
        instance_uid: vec![number; 16].into(),
        capabilities: 1,
        agent_description: Some(wire::AgentDescription::default()),
        ..Default::default()
    };
    message.encode_to_vec()
}

/// Returns an HTTP client that trusts one authority.
pub(crate) fn http_client(authority: &str, customize: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Client {
    let authority = Certificate::from_pem(authority.as_bytes()).unwrap();
    let builder = Client::builder().no_proxy().tls_certs_only([authority]);
    customize(builder.timeout(TIMEOUT)).build().unwrap()
}

/// Sends a poll with additional headers.
pub(crate) async fn poll(
    client: &Client,
    url: &str,
    body: Vec<u8>,
    headers: &[(&str, &str)],
) -> reqwest::Result<Response> {
    let mut request =
        client.post(format!("{url}/v1/opamp")).header("content-type", "application/x-protobuf").body(body);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.send().await
}

/// Returns TLS settings that trust one authority.
pub(crate) fn tls_config(authority: &str, versions: &[&'static SupportedProtocolVersion]) -> ClientConfig {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_slice(authority.as_bytes()).unwrap();
    roots.add(authority).unwrap();
    ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// Opens a TLS connection. ALPN is only used if it is in the settings.
pub(crate) async fn connect_tls(endpoint: SocketAddr, settings: ClientConfig) -> std::io::Result<TlsStream<TcpStream>> {
    connect_tls_from([127, 0, 0, 1].into(), endpoint, "localhost", settings).await
}

/// Opens a TLS connection from another address of this machine, with a server name.
async fn connect_tls_from(
    from: IpAddr,
    endpoint: SocketAddr,
    name: &str,
    settings: ClientConfig,
) -> std::io::Result<TlsStream<TcpStream>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(from, 0))?;
    let tcp = socket.connect(endpoint).await?;
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let connecting = TlsConnector::from(Arc::new(settings)).connect(name, tcp);
    timeout(TIMEOUT, connecting).await.unwrap()
}

/// Returns the certificate that a listener presents, or `None` if the connection fails.
pub(crate) async fn presented_certificate(endpoint: SocketAddr, authority: &str) -> Option<Vec<u8>> {
    let stream = connect_tls(endpoint, tls_config(authority, rustls::ALL_VERSIONS)).await.ok()?;
    let (_, session) = stream.get_ref();
    Some(session.peer_certificates()?.first()?.to_vec())
}

/// A WebSocket connection over TLS.
pub(crate) struct Socket(WebSocketStream<TlsStream<TcpStream>>);

impl Socket {
    pub(crate) async fn open(endpoint: SocketAddr, settings: ClientConfig) -> Result<Self, Error> {
        Self::open_from([127, 0, 0, 1].into(), endpoint, "localhost", settings).await
    }

    /// Like [`Self::open`], from another address of this machine and with a server name.
    pub(crate) async fn open_from(
        from: IpAddr,
        endpoint: SocketAddr,
        name: &str,
        settings: ClientConfig,
    ) -> Result<Self, Error> {
        let stream = connect_tls_from(from, endpoint, name, settings).await?;
        let (socket, _) = client_async(format!("ws://{name}/v1/opamp"), stream).await?;
        Ok(Self(socket))
    }

    /// Sends an agent's first message and returns the response.
    pub(crate) async fn request(&mut self, number: u8) -> wire::ServerToAgent {
        let frame = [vec![0], first_message(number)].concat();
        self.0.send(Message::binary(frame)).await.unwrap();
        loop {
            let message = timeout(TIMEOUT, self.0.next()).await.unwrap();
            if let Message::Binary(bytes) = message.unwrap().unwrap() {
                return wire::ServerToAgent::decode(&bytes[1..]).unwrap();
            }
        }
    }
}

/// Sends bytes and returns all data received until the server closes the connection.
pub(crate) async fn send_raw(endpoint: SocketAddr, bytes: &[u8]) -> String {
    let mut tcp = TcpStream::connect(endpoint).await.unwrap();
    tcp.write_all(bytes).await.unwrap();
    let mut response = Vec::new();
    // a connection reset counts as the end, too
    let end = timeout(TIMEOUT, tcp.read_to_end(&mut response)).await;
    drop(end.unwrap());
    String::from_utf8_lossy(&response).into_owned()
}
