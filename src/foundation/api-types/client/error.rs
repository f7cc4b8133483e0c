//! The ways in which a call can fail.

use super::{CALL_TIMEOUT, CONNECT_TIMEOUT, Reply};
use crate::change_requests::ChangeRequest;
use crate::problem::ProblemBody;

/// The failure of a call. `url` is the base URL of the node, unless a variant says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The token has characters that a header cannot hold.
    #[error("the token cannot be sent")]
    InvalidToken,
    /// A path parameter is `.` or `..`, which would address another endpoint.
    #[error("`.` and `..` are not valid names")]
    DotSegment,
    /// The connection to the node could not be established.
    #[error("cannot reach {url}: {reason}")]
    Unreachable { url: String, reason: String },
    /// The server's certificate is not trusted.
    #[error("{url} presents a certificate that is not trusted: {reason}")]
    Untrusted { url: String, reason: String },
    /// The connection broke or the request timed out. If the request asked for a change, it may have been made.
    #[error("no answer from {url}: {reason}")]
    NoResponse { url: String, reason: String, is_change: bool },
    /// The response does not come from Ampora's REST API. `url` is that of the request.
    #[error("{url} is not the API of a node: the answer was {status}, and {reason}")]
    UnexpectedResponse { url: String, status: u16, reason: String },
    /// The node rejected the request.
    #[error("{}: {}", .0.code, .0.detail)]
    Refused(Box<ProblemBody>),
    /// The change has not been made, because it needs approval.
    #[error("the change needs approval: change request {} is {}", .0.body.id, .0.body.state)]
    NeedsApproval(Box<Reply<ChangeRequest>>),
}

impl CallError {
    pub(super) fn from_transport(url: &str, error: &reqwest::Error, is_change: bool) -> Self {
        if error.is_connect() {
            return Self::from_connect(url, error);
        }
        let reason = if error.is_timeout() {
            format!("it took longer than {} s", CALL_TIMEOUT.as_secs())
        } else {
            root_cause(error)
        };
        Self::NoResponse { url: url.to_owned(), reason, is_change }
    }

    pub(super) fn from_connect(url: &str, error: &reqwest::Error) -> Self {
        if let Some(reason) = certificate_error(error) {
            return Self::Untrusted { url: url.to_owned(), reason };
        }
        let reason = if error.is_timeout() {
            format!("no connection within {} s", CONNECT_TIMEOUT.as_secs())
        } else {
            explain_missing_tls(url, &root_cause(error))
        };
        Self::Unreachable { url: url.to_owned(), reason }
    }
}

/// Returns `reason`, or a clearer message if `reason` shows that the server answered a TLS handshake with plain HTTP.
fn explain_missing_tls(url: &str, reason: &str) -> String {
    let is_plain = url.starts_with("https:") && reason.contains("InvalidContentType");
    if is_plain {
        return "there is no TLS at this address: use http:// instead of https://".to_owned();
    }
    reason.to_owned()
}

/// Returns why the server's certificate was rejected, if that caused the error.
fn certificate_error(error: &reqwest::Error) -> Option<String> {
    let mut cause: Option<&dyn std::error::Error> = Some(error);
    while let Some(error) = cause {
        if let Some(tls @ rustls::Error::InvalidCertificate(reason)) = error.downcast_ref() {
            return Some(if let rustls::CertificateError::Other(custom) = reason {
                custom.0.to_string()
            } else {
                tls.to_string()
            });
        }
        // `io::Error::source` skips the wrapped error, so use `get_ref`.
        let wrapped = error.downcast_ref().and_then(std::io::Error::get_ref);
        cause = match wrapped {
            Some(wrapped) => Some(wrapped),
            None => error.source(),
        };
    }
    None
}

/// Returns the root cause. The outer errors only report that the request failed.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
