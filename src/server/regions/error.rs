//! Errors of calls to another region, that is, another Ampora cluster.

use std::io;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;

/// The maximum number of characters that an error message quotes from another region's answer.
const QUOTED_CHARS_MAX: usize = 512;

/// A failed call. Messages are displayed after the name of the region, so "it" in a message means that region.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No node accepted a connection.
    #[error("cannot connect: {0}")]
    Connect(String),
    /// The region does not trust the caller's key.
    #[error("it does not accept this node's key: the invitation was removed, or this cluster was restored or replaced")]
    KeyRefused,
    /// The node at the region's address presented an unknown key.
    #[error(
        "the node at {0} has an unknown key: the region was restored or replaced, or a proxy ends the TLS connection"
    )]
    UnknownKey(String),
    /// Too many calls are in progress.
    #[error("too many requests to it are in progress")]
    Busy,
    /// The answer was not complete in time.
    #[error("no complete answer within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The connection or the stream failed, for example because of a wrong content length.
    #[error("its answer broke off or had a wrong length")]
    Broken,
    /// The answer exceeds the size limit, which is given in bytes.
    #[error("its answer exceeds {} KiB", .0 / 1024)]
    TooLarge(usize),
    /// The answer does not have the expected format.
    #[error("its answer is not valid: {0}")]
    Invalid(String),
    /// The region answered with a problem document.
    #[error("{detail}")]
    Refused {
        /// The error code, which may be unknown to this version of Ampora.
        code: String,
        /// The description of the problem.
        detail: String,
    },
}

impl CallError {
    /// Classifies a failure to connect to `address`.
    pub(super) fn from_connect(address: &str, error: &io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::AlertReceived(rustls::AlertDescription::AccessDenied)) => Self::KeyRefused,
            Some(rustls::Error::InvalidCertificate(_)) => Self::UnknownKey(address.to_owned()),
            Some(_) | None => Self::Connect(format!("{address}: {error}")),
        }
    }

    /// Classifies an answer whose status is not 2xx.
    pub(super) fn from_answer(status: StatusCode, body: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Refusal {
            code: String,
            detail: String,
        }
        match serde_json::from_slice(body) {
            _ if status.is_redirection() => Self::invalid("redirects are not followed"),
            _ if status == StatusCode::UNAUTHORIZED => Self::KeyRefused,
            Ok(Refusal { code, detail }) => Self::Refused { code, detail: printable(&detail) },
            Err(_) => Self::invalid(format_args!("status {status}")),
        }
    }

    /// Returns the error for an answer that cannot be understood.
    pub fn invalid(why: impl std::fmt::Display) -> Self {
        Self::Invalid(printable(&why.to_string()))
    }

    /// Returns `true` if the region may have carried out the request.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, Self::Timeout(_) | Self::Broken | Self::TooLarge(_) | Self::Invalid(_))
    }

    /// Returns the value of the metric label `outcome`.
    pub(super) fn outcome(&self) -> &'static str {
        match self {
            Self::Connect(_) | Self::KeyRefused | Self::UnknownKey(_) => "unreachable",
            Self::Busy => "busy",
            Self::Timeout(_) => "timeout",
            Self::Broken | Self::TooLarge(_) | Self::Invalid(_) => "invalid",
            Self::Refused { .. } => "refused",
        }
    }
}

/// Truncates a text from another region and removes its control characters.
pub fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(QUOTED_CHARS_MAX).collect()
}
