//! Tests of the limit on polls over HTTP/2.

use std::task::{Context, Poll};

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::Principal;
use bytes::Bytes;
use futures_util::future::select_all;
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::{Request, StatusCode};
use http_body_util::Full;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::sync::watch;

use super::*;
use crate::exchange::{
    AgentConnection, AuthFailure, BadExport, CloseReason, CredentialRequest, Denial, ExportKind, MessageReply, Push,
    RetryAfter,
};
use crate::reply::PROTOBUF;

/// The token whose polls stay in progress.
const GREEDY: &str = "greedy";

/// A handler that takes the header `Authorization` for the ID of a token. It answers the polls of [`GREEDY`] only once
/// `is_released` is set.
struct HoldingHandler {
    is_released: watch::Receiver<bool>,
}

/// The tests open no sockets.
enum NoSocket {}

impl AgentHandler for HoldingHandler {
    type Connection = NoSocket;

    fn authenticate(
        &self,
        _: IpAddr,
        headers: &HeaderMap,
        _: Option<&CertificateCheck>,
    ) -> Result<Option<Principal>, AuthFailure> {
        Ok(headers[AUTHORIZATION].to_str().ok().map(Principal::from))
    }

    fn quota_key(&self, client: &ClientInfo) -> QuotaKey {
        QuotaKey::of(client.principal.as_ref().and_then(Principal::quota_account).cloned(), None)
    }

    fn active_teams(&self) -> ActiveTeams {
        ActiveTeams::default()
    }

    fn certificate_expiry(&self, _: &[rustls::pki_types::CertificateDer<'_>]) -> Option<WallTime> {
        None
    }

    fn identify_certificate(&self, _: &[rustls::pki_types::CertificateDer<'_>]) -> CertificateCheck {
        unreachable!()
    }

    async fn issue(&self, _: CredentialRequest<'_>) -> Result<Bytes, Denial> {
        unreachable!()
    }

    fn is_suspect(&self, _: IpAddr) -> bool {
        false
    }

    fn connect(&self, _: ClientInfo) -> NoSocket {
        unreachable!()
    }

    async fn poll(&self, client: ClientInfo, bytes: Bytes) -> Result<MessageReply, RetryAfter> {
        if client.principal == Some(GREEDY.into()) {
            self.is_released.clone().wait_for(|is_released| *is_released).await.map_err(|_| RetryAfter(1))?;
        }
        Ok(MessageReply { bytes, malformed: false })
    }

    fn poll_deferred(&self, _: &str, _: Duration) {}

    fn authenticate_export(&self, _: IpAddr, _: &HeaderMap) -> Option<ExportSender> {
        unreachable!()
    }

    fn export(&self, _: &ExportSender, _: ExportKind, _: Bytes) -> Result<(), BadExport> {
        unreachable!()
    }
}

impl AgentConnection for NoSocket {
    async fn message(&mut self, _: Bytes) -> MessageReply {
        unreachable!()
    }

    fn may_wait(&self) -> bool {
        unreachable!()
    }

    fn has_push(&self) -> bool {
        unreachable!()
    }

    fn poll_push(&mut self, _: &mut Context<'_>) -> Poll<()> {
        unreachable!()
    }

    async fn next_push(&mut self) -> Option<Push> {
        unreachable!()
    }

    fn on_written(&mut self) {}

    fn on_pong(&mut self, _: Option<ampora_time::BootTime>) {}

    async fn on_closed(self, _: CloseReason) {}
}

/// Opens an HTTP/2 connection to a listener that has room for 20 polls.
async fn connect(handler: HoldingHandler, tasks: &Tasks) -> SendRequest<Full<Bytes>> {
    let acceptor = ConnectionAcceptor::new(LISTENER, None, &[]);
    let multiplexed_polls = SharedLimit::new(20, SHARE_PERCENT);
    let listener = OpampListener::new(handler, acceptor, &Config::default(), tasks);
    let state = HttpState {
        slot: None,
        export_place: None,
        admission: AdmissionState::Undecided,
        limiter: MalformedLimiter::default(),
    };
    let connection = Arc::new(HttpConnection {
        shared: Arc::new(OpampListener { multiplexed_polls, ..listener }),
        source_address: [127, 0, 0, 1].into(),
        number: 1,
        opened_at: ampora_time::BootTime::ZERO,
        certificate_check: None,
        certificate_expiry: None,
        state: Mutex::new(state),
    });
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
    let (stream, peer) = socket.accept().await.unwrap();
    tasks.spawn(async move {
        let accepted = connection.shared.acceptor.establish(stream, peer, |_| true).await.unwrap();
        // Only TLS negotiates HTTP/2.
        let accepted = net::AcceptedConnection { protocol: net::HttpVersion::Http2, ..accepted };
        serve_http(connection, accepted, std::future::pending()).await;
    });
    let (sender, driver) = http2::handshake(TokioExecutor::new(), TokioIo::new(client)).await.unwrap();
    tasks.spawn(async move { drop(driver.await) });
    sender
}

#[tokio::test]
async fn one_token_cannot_hold_all_polls_over_http2() {
    let (release, is_released) = watch::channel(false);
    let mut sender = connect(HoldingHandler { is_released }, &Tasks::new()).await;
    let mut poll = |token: &str| {
        let request = Request::post("http://localhost/v1/opamp").header(CONTENT_TYPE, PROTOBUF);
        Box::pin(sender.send_request(request.header(AUTHORIZATION, token).body(Full::default()).unwrap()))
    };
    let first_answer = select_all(Vec::from_iter((0..20).map(|_| poll(GREEDY))));
    let (refused, _, held) = tokio::time::timeout(Duration::from_secs(30), first_answer).await.unwrap();
    let refused = refused.unwrap();
    assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(refused.headers().contains_key(RETRY_AFTER));
    assert_eq!(poll("other").await.unwrap().status(), StatusCode::OK);

    release.send_replace(true);
    for answer in held {
        assert_eq!(answer.await.unwrap().status(), StatusCode::OK);
    }
    assert_eq!(poll(GREEDY).await.unwrap().status(), StatusCode::OK);
}
