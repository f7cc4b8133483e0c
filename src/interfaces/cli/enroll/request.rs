//! Sends the request for a credential, on the way and with the credential that the supervisor has so far.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use ampora_base::net::trust::{ServerTrust, client_settings};
use ampora_credentials::issuance::{self, Issued, Request};
use ampora_fleet::outcome::EnrollmentRefusal;
use http::StatusCode;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Client, redirect};
use tempfile::NamedTempFile;
use url::{Host, Url};

use super::supervisor::SupervisorFile;
use super::{EnrollError, file_error};
use crate::client::escape;

/// The default of `opamp.path`.
const DEFAULT_PATH: &str = "/v1/opamp";

/// The time for one attempt.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The number of attempts while the cluster is busy.
const ATTEMPTS: u32 = 10;

/// The number of attempts while the cluster does not answer.
const ATTEMPTS_WITHOUT_ANSWER: u32 = 3;

/// The longest wait between two attempts, in seconds.
const WAIT_SECONDS_MAX: u64 = 10;

/// The maximum size of an answer.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// The number of characters of a refusal that are shown.
const REFUSAL_CHARS_MAX: usize = 300;

/// Parses the address for agents, and adds the default path if it has none.
pub(super) fn parse_endpoint(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok().filter(|url| ["ws", "wss", "http", "https"].contains(&url.scheme()));
    let mut url = url.ok_or("expected the address for agents, such as wss://opamp.example.com")?;
    if url.path() == "/" {
        url.set_path(DEFAULT_PATH);
    }
    Ok(url)
}

/// Sends a request, and repeats it while the cluster is busy or does not answer.
pub(super) async fn send(
    file: &SupervisorFile<'_>,
    ca_file: Option<&Path>,
    request: &Request,
) -> Result<Issued, EnrollError> {
    let as_http = |text: String| text.strip_prefix("ws").map_or_else(|| text.clone(), |rest| format!("http{rest}"));
    let url = file.text(&["server", "endpoint"]).and_then(|text| Url::parse(&as_http(text)).ok());
    let url = url.ok_or_else(|| EnrollError::Host("name the address for agents with --url".into()))?;
    let client = client(file, ca_file, &url)?;
    let mut attempt = 0;
    loop {
        attempt += 1;
        let call = client.post(url.clone()).headers(file.headers()).header(CONTENT_TYPE, issuance::CONTENT_TYPE);
        let (status, wait_seconds, body) = match exchange(call.body(serde_json::json!(request).to_string())).await {
            Ok(answer) => answer,
            Err(error) if attempt >= ATTEMPTS_WITHOUT_ANSWER => return Err(error.into()),
            Err(_) => (StatusCode::SERVICE_UNAVAILABLE, None, Vec::new()),
        };
        if !(status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS) {
            let issued = serde_json::from_slice(&body).ok().filter(|_| status == StatusCode::OK);
            return issued.ok_or_else(|| EnrollError::Refused(explain(status, &body)));
        }
        if attempt >= ATTEMPTS {
            return Err(EnrollError::Unavailable(format!("the cluster answers {status}: {}", excerpt(&body))));
        }
        tokio::time::sleep(Duration::from_secs(wait_seconds.unwrap_or(1).min(WAIT_SECONDS_MAX))).await;
    }
}

/// Returns the status, `Retry-After` and the beginning of the body.
async fn exchange(call: reqwest::RequestBuilder) -> reqwest::Result<(StatusCode, Option<u64>, Vec<u8>)> {
    let (mut response, mut body) = (call.send().await?, Vec::new());
    while body.len() < ANSWER_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    let wait_seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    Ok((response.status(), wait_seconds, body))
}

fn client(file: &SupervisorFile<'_>, ca_file: Option<&Path>, url: &Url) -> Result<Client, EnrollError> {
    let mut builder = Client::builder().timeout(TIMEOUT).redirect(redirect::Policy::none()).http1_only();
    // Like the supervisor, the command uses the proxy from the environment, except for its own machine.
    let is_local = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    });
    if is_local {
        builder = builder.no_proxy();
    }
    if url.scheme() != "https" {
        // A host without CA certificates can then enroll too.
        return Ok(builder.tls_certs_only([]).build()?);
    }
    let authorities = ca_file.map(Path::to_owned).or_else(|| file.text(&["server", "tls", "ca_file"]).map(Into::into));
    let identity = present_certificate(file)?;
    let trust = authorities.map_or(ServerTrust::System, ServerTrust::Authorities);
    let mut settings = client_settings(&trust, identity.as_ref().map(NamedTempFile::path))?;
    settings.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(builder.tls_backend_preconfigured(settings).build()?)
}

/// Returns a file with the supervisor's client certificate and its key, if it has both.
fn present_certificate(file: &SupervisorFile<'_>) -> Result<Option<NamedTempFile>, EnrollError> {
    let read = |key| std::fs::read_to_string(file.text(&["server", "tls", key])?).ok();
    let Some((certificate, key)) = read("cert_file").zip(read("key_file")) else {
        return Ok(None);
    };
    let text = if certificate == key { key } else { format!("{certificate}\n{key}") };
    let joined = NamedTempFile::new().and_then(|mut joined| joined.write_all(text.as_bytes()).map(|()| joined));
    joined.map(Some).map_err(file_error(&std::env::temp_dir()))
}

/// Returns the reason for a refusal, and the way out.
fn explain(status: StatusCode, body: &[u8]) -> String {
    let is = |refusal: EnrollmentRefusal| body == refusal.text().as_bytes();
    let hint = if ![StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&status) {
        return format!(
            "the address answers {status}: it must be the one for agents, with opamp.path, not that of the API"
        );
    } else if is(EnrollmentRefusal::AgentRevoked) || is(EnrollmentRefusal::Foreign) {
        "; add --new-identity, or free the uid with `ampora agents reset-credential`"
    } else if is(EnrollmentRefusal::NeedsApproval) {
        "; use a token with the agent's labels, or add --new-identity"
    } else if is(EnrollmentRefusal::Ended) {
        "; enroll with --token-file"
    } else {
        ""
    };
    format!("the cluster refuses: {}{hint}", excerpt(body))
}

fn excerpt(body: &[u8]) -> String {
    escape(String::from_utf8_lossy(body).trim()).chars().take(REFUSAL_CHARS_MAX).collect()
}
