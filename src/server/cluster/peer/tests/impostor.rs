//! Tests with a peer that sends invalid responses or presents a stolen certificate.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ampora_base::net;
use ampora_base::tasks::Tasks;
use ampora_storage::codec::{EnvelopeKind, encode_message};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::super::testing::{LONG, address_map, connected_pair, node};
use super::super::*;
use super::kind;
use crate::peer::frames::{self, FRAME_BYTES_MAX, FrameKind};
use crate::peer::trust::server_settings;

/// The fault to inject into a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseFault {
    None,
    /// The response has the number of a different call.
    WrongNumber,
    /// The announced length exceeds the limit.
    Oversize,
    /// The frame kind is invalid.
    BadKind,
    /// A call is sent instead of a response.
    Call,
    /// The response is truncated and the connection closed.
    Truncated,
    /// A whole frame that cannot be decoded.
    Garbage,
    /// A valid response of the wrong type.
    WrongType,
}

/// A peer that injects faults.
struct Impostor {
    address: SocketAddr,
    fault: Arc<Mutex<ResponseFault>>,
    connections: Arc<AtomicUsize>,
    tasks: Tasks,
}

impl Drop for Impostor {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

impl Impostor {
    async fn start(settings: ServerConfig) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (fault, connections) = (Arc::new(Mutex::new(ResponseFault::None)), Arc::new(AtomicUsize::new(0)));
        let (tasks, acceptor) = (Tasks::new(), TlsAcceptor::from(Arc::new(settings)));
        let (current_fault, accepted, spawner) = (fault.clone(), connections.clone(), tasks.clone());
        net::accept(
            listener,
            &tasks,
            |error| panic!("{error}"),
            move |tcp, _| {
                accepted.fetch_add(1, Ordering::Relaxed);
                let (acceptor, current_fault) = (acceptor.clone(), current_fault.clone());
                let stopping = spawner.stopping();
                let serving = async move {
                    let mut stream = acceptor.accept(tcp).await?;
                    loop {
                        let header = frames::read_header(&mut stream, FRAME_BYTES_MAX).await;
                        let Ok(Some(header)) = header else {
                            return Ok::<_, io::Error>(());
                        };
                        frames::read_body(&mut stream, header.payload_bytes, || {}).await?;
                        let fault = *current_fault.lock();
                        stream.write_all(&fault.frame(header.number).await).await?;
                        stream.flush().await?;
                        if fault == ResponseFault::Truncated {
                            return Ok(());
                        }
                    }
                };
                spawner.spawn(async move {
                    tokio::select! {
                        ended = serving => drop(ended),
                        () = stopping.cancelled() => {}
                    }
                });
            },
        );
        Self { address, fault, connections, tasks }
    }
}

impl ResponseFault {
    /// Returns the frame that answers the poll with this call number, with the fault applied.
    async fn frame(self, number: u64) -> Vec<u8> {
        let exchanged = PeerAnswer::Exchanged(ForwardedReply { status: 200, headers: vec![], body: "poll".into() });
        let answer = encode_message(EnvelopeKind::PeerAnswer, &exchanged).unwrap();
        let wrong_type = encode_message(EnvelopeKind::PeerAnswer, &PeerAnswer::Body(None)).unwrap();
        let (number, kind, body) = match self {
            Self::WrongNumber => (number + 1, FrameKind::Answer, answer),
            Self::Call => (number, FrameKind::Call, answer),
            Self::Garbage => (number, FrameKind::Answer, b"garbage".to_vec()),
            Self::WrongType => (number, FrameKind::Answer, wrong_type),
            Self::None | Self::Truncated | Self::Oversize | Self::BadKind => (number, FrameKind::Answer, answer),
        };
        let mut frame = Vec::new();
        let written = frames::write(&mut frame, number, Duration::ZERO, kind, &body).await;
        written.unwrap();
        // Byte 0 of the header is the start of the length, and byte 16 is the frame kind.
        match self {
            Self::Oversize => frame[0] = 0xff,
            Self::BadKind => frame[16] = 0xff,
            Self::Truncated => frame.truncate(frame.len() - 1),
            Self::None | Self::WrongNumber | Self::Call | Self::Garbage | Self::WrongType => {}
        }
        frame
    }
}

#[tokio::test]
async fn an_invalid_response_fails_only_its_call() {
    let (one, two) = connected_pair().await;
    let settings = server_settings(&two.key, two.trust.clone()).unwrap();
    let impostor = Impostor::start(settings).await;
    one.book.set(address_map([(two.id, two.endpoint_at(impostor.address))]));
    for (fault, closes_connection) in [
        (ResponseFault::WrongNumber, true),
        (ResponseFault::Oversize, true),
        (ResponseFault::BadKind, true),
        (ResponseFault::Call, true),
        (ResponseFault::Truncated, true),
        (ResponseFault::Garbage, false),
        (ResponseFault::WrongType, false),
    ] {
        *impostor.fault.lock() = ResponseFault::None;
        one.poll(&two, "poll").await.unwrap();
        let connections_before = impostor.connections.load(Ordering::Relaxed);
        *impostor.fault.lock() = fault;
        let error_kind = kind(one.poll(&two, "poll").await);
        assert!(
            !matches!(error_kind, io::ErrorKind::TimedOut | io::ErrorKind::NotConnected),
            "{fault:?}: {error_kind}"
        );
        *impostor.fault.lock() = ResponseFault::None;
        one.poll(&two, "poll").await.unwrap();
        let reconnects = impostor.connections.load(Ordering::Relaxed) - connections_before;
        assert_eq!(reconnects, usize::from(closes_connection), "{fault:?}");
    }
}

#[tokio::test]
async fn a_certificate_without_its_private_key_is_rejected() {
    let (one, two) = connected_pair().await;
    let thief = node(3).await;
    let forged = CertifiedKey::new(two.key.certified().cert.clone(), thief.key.certified().key.clone());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut settings = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_client_cert_verifier(WebPkiClientVerifier::no_client_auth())
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(forged)));
    settings.alpn_protocols = vec![b"ampora-peer/3".to_vec()];
    let impostor = Impostor::start(settings).await;
    one.book.set(address_map([(two.id, two.endpoint_at(impostor.address))]));
    let refused = one.poll(&two, "poll").await;
    assert_eq!(kind(refused), io::ErrorKind::NotConnected);
    let address = impostor.address.to_string();
    let keys = [two.key.key_hash()];
    let token_key = NodeKey::from_join_secret(&[3; 32]).unwrap();
    let joining = join(&address, &keys, &token_key, &one.key, super::join_request(), LONG).await;
    assert_eq!(kind(joining), io::ErrorKind::InvalidData);
}
