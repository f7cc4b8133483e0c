//! Counts and logs the connections that fail before their first request, in the PROXY or TLS handshake.

use std::net::SocketAddr;

use ampora_base::net::AcceptError;
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::refusals::log_refusal_with;

pub(super) fn report(peer: SocketAddr, why: &AcceptError) {
    match why {
        AcceptError::ProxyHeader | AcceptError::NotTls => count_rejected(RejectReason::Malformed),
        AcceptError::UntrustedClient(_) => count_rejected(RejectReason::Auth),
        AcceptError::Overloaded => count_rejected(RejectReason::Overload),
        AcceptError::Handshake(_) | AcceptError::Closed(_) => {}
    }
    let source = std::error::Error::source(why);
    if let Some(reason) = failure_log_text(why) {
        let detail = source.map(ToString::to_string).unwrap_or_default();
        log_refusal_with(peer.ip().to_canonical(), reason, &detail);
    }
    tracing::debug!(
        client.address = %peer.ip(),
        cause = source.map(ToString::to_string),
        "an agent's handshake failed: {why}"
    );
}

/// Returns the log text for a failed handshake; `None` for disconnects and overload.
fn failure_log_text(why: &AcceptError) -> Option<&'static str> {
    match why {
        AcceptError::ProxyHeader => Some("its PROXY header is broken"),
        AcceptError::NotTls => Some("it does not use TLS, but opamp.tls is set"),
        AcceptError::UntrustedClient(_) => Some("its client certificate is missing or not trusted"),
        AcceptError::Handshake(error) if is_tls_alert(error) => {
            Some("it ended the TLS handshake: it may not trust the authority of this node's certificate")
        }
        AcceptError::Handshake(_) | AcceptError::Overloaded | AcceptError::Closed(_) => None,
    }
}

fn is_tls_alert(error: &std::io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(inner, Some(rustls::Error::AlertReceived(_)))
}
