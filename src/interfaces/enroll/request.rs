//! Sends the request for a credential, using the supervisor's current endpoint, headers and TLS settings.

use std::error::Error;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use ampora_base::access::issuance::{self, Issued, Request};
use ampora_base::clock::SystemClock;
use ampora_base::entropy;
use ampora_base::net::trust::{ServerTrust, client_settings};
use ampora_base::terminal::{escape, print_note};
use ampora_ids::refusal::EnrollmentRefusal;
use ampora_text::truncate_chars;
use ampora_time::duration::parse_retry_after;
use http::StatusCode;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Client, redirect};
use tempfile::NamedTempFile;
use url::Url;

use super::proxy::Proxy;
use super::supervisor::SupervisorFile;
use super::{EnrollArgs, EnrollError, file_error, files};

/// The default of `opamp.path`.
const DEFAULT_PATH: &str = "/v1/opamp";

/// The timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The longest wait between two attempts. Up to 50 % of jitter is added.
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

/// Returns `server.endpoint` from the supervisor's file, with a WebSocket URL converted to HTTP.
pub(super) fn url(file: &SupervisorFile<'_>) -> Result<Url, EnrollError> {
    let as_http = |text: String| text.strip_prefix("ws").map_or_else(|| text.clone(), |rest| format!("http{rest}"));
    let url = file.text(&["server", "endpoint"]).and_then(|text| Url::parse(&as_http(text)).ok());
    url.ok_or_else(|| EnrollError::Host("name the address for agents with --url".into()))
}

/// Sends a request, and repeats it for `--retry-for` while the cluster is busy or does not answer.
pub(super) async fn send(
    file: &SupervisorFile<'_>,
    args: &EnrollArgs,
    proxy: Option<&Proxy>,
    request: &Request,
) -> Result<Issued, EnrollError> {
    let url = url(file)?;
    let client = client(file, args.ca_file.as_deref(), &url, proxy)?;
    let started = SystemClock.micros();
    let mut pause_seconds = 1;
    let mut last_reason = String::new();
    loop {
        let call = client.post(url.clone()).headers(file.headers()).header(CONTENT_TYPE, issuance::CONTENT_TYPE);
        let (error, retry_after) = match exchange(call.body(serde_json::json!(request).to_string())).await {
            Err(error) => (error.into(), None),
            Ok(HttpAnswer { status, retry_after, body })
                if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS =>
            {
                (EnrollError::Unavailable(format!("the cluster answers {status}: {}", excerpt(&body))), retry_after)
            }
            Ok(HttpAnswer { status, body, .. }) => {
                if status == StatusCode::OK
                    && let Ok(issued) = serde_json::from_slice(&body)
                {
                    return Ok(issued);
                }
                return Err(EnrollError::Refused(explain(status, &body)));
            }
        };
        let left = Duration::from_secs(args.retry_for).saturating_sub(SystemClock.elapsed(started));
        if left.is_zero() {
            return Err(error);
        }
        // Print the reason at once, so that a mistyped address is noticed before the retries end.
        let reason = reason(&error);
        if reason != last_reason {
            print_note(&format!("{reason}; trying again for up to {} s", left.as_secs() + 1));
            last_reason = reason;
        }
        let asked_seconds = retry_after.unwrap_or_default().as_secs();
        // Jitter spreads the retries of hosts that have started together.
        let pause = Duration::from_secs(asked_seconds.max(pause_seconds).min(WAIT_SECONDS_MAX));
        let [random] = entropy::bytes();
        tokio::time::sleep((pause + pause * u32::from(random) / 512).min(left)).await;
        pause_seconds = (pause_seconds * 2).min(WAIT_SECONDS_MAX);
    }
}

/// Describes why an attempt has failed.
pub(super) fn reason(error: &EnrollError) -> String {
    if let EnrollError::Unavailable(text) = error {
        return text.clone();
    }
    let cause = std::iter::successors(error.source(), |cause| Error::source(*cause)).last();
    cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {}", escape(&cause.to_string())))
}

struct HttpAnswer {
    status: StatusCode,
    retry_after: Option<Duration>,
    /// The beginning of the body.
    body: Vec<u8>,
}

async fn exchange(call: reqwest::RequestBuilder) -> reqwest::Result<HttpAnswer> {
    let mut response = call.send().await?;
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    let retry_after = parse_retry_after(response.headers().get(RETRY_AFTER));
    Ok(HttpAnswer { status: response.status(), retry_after, body })
}

fn client(
    file: &SupervisorFile<'_>,
    ca_file: Option<&Path>,
    url: &Url,
    proxy: Option<&Proxy>,
) -> Result<Client, EnrollError> {
    let mut builder = Client::builder().timeout(TIMEOUT).redirect(redirect::Policy::none()).http1_only();
    builder = match proxy {
        Some(proxy) => builder.proxy(reqwest::Proxy::all(&proxy.address)?),
        None => builder.no_proxy(),
    };
    if url.scheme() != "https" {
        // A host without CA certificates can then enroll too.
        return Ok(builder.tls_certs_only([]).build()?);
    }
    // The supervisor's user may control these paths. Read them with the symlink checks of `files::read`, and give the
    // TLS library temporary copies.
    let read = |key| files::read(Path::new(&file.text(&["server", "tls", key])?)).ok()?;
    let identity = read("cert_file").zip(read("key_file"));
    let identity =
        identity.map(|(certificate, key)| if certificate == key { key } else { format!("{certificate}\n{key}") });
    let identity = identity.as_deref().map(temporary_copy).transpose()?;
    let authorities = ca_file.map(Path::to_owned).or_else(|| file.text(&["server", "tls", "ca_file"]).map(Into::into));
    let authorities = authorities.map(|path| temporary_copy(&files::read_certificates(&path)?)).transpose()?;
    let trust = authorities.as_ref().map_or(ServerTrust::System, |copy| ServerTrust::Authorities(copy.path().into()));
    let mut settings = client_settings(&trust, identity.as_ref().map(NamedTempFile::path))?;
    settings.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(builder.tls_backend_preconfigured(settings).build()?)
}

fn temporary_copy(text: &str) -> Result<NamedTempFile, EnrollError> {
    let copy = NamedTempFile::new().and_then(|mut copy| copy.write_all(text.as_bytes()).map(|()| copy));
    copy.map_err(file_error(&std::env::temp_dir()))
}

/// Returns the reason for a refusal, with a hint on how to resolve it.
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
    } else if is(EnrollmentRefusal::CredentialInvalid) {
        "; enroll with --token-file"
    } else {
        ""
    };
    format!("the cluster refuses: {}{hint}", excerpt(body))
}

fn excerpt(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    truncate_chars(&escape(text.trim()), REFUSAL_CHARS_MAX).to_owned()
}
