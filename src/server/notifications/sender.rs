//! Posts one message to one receiver.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::Config;
use ampora_base::tasks::heavy;
use ampora_fleet::records::Notification;
use ampora_fleet::state::Fleet;
use ampora_secrets::Vault;
use ampora_time::WallTime;
use ampora_time::duration::parse_retry_after;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Client, StatusCode, redirect};
use tokio::sync::OnceCell;
use url::Url;

use crate::addresses::{AddressRules, InternalAddress};
use crate::receiver::{Receiver, parse_url};
use crate::{Credential, InvalidCredential, Message};

/// The time limit of one attempt.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends messages on behalf of one node. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Sender {
    addresses: AddressRules,
    /// The base URL of the links in messages.
    dashboard: Arc<str>,
    /// `cluster.name`.
    cluster_name: Option<Arc<str>>,
    /// Created for the first message, because it reads the system's certificates.
    client: Arc<OnceCell<Client>>,
}

/// The reason why a receiver has not accepted a message. The text contains no part of the URL or of the answer's body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The receiver answered with a status other than 2xx.
    #[error("the receiver answered {status}")]
    Refused {
        status: StatusCode,
        /// The pause for which the receiver has asked.
        retry_after: Option<Duration>,
    },
    /// No answer came.
    #[error("cannot reach the receiver: {0}")]
    Unreachable(String),
    /// This node cannot decrypt the credentials.
    #[error("the sending node does not have the secrets key")]
    MissingKey,
    /// No node can decrypt the credentials.
    #[error("the URL or the signing secret was lost with the secrets key: set both again")]
    Lost,
}

impl Sender {
    /// Creates the sender of a node.
    pub fn new(config: &Config) -> Self {
        Self {
            addresses: AddressRules(config.notifications.allowed_networks.as_slice().into()),
            dashboard: config.admin.public_url.clone().unwrap_or_else(|| own_dashboard(config)).into(),
            cluster_name: config.cluster.name.as_deref().map(Into::into),
            client: Arc::default(),
        }
    }

    /// Parses the URL of a receiver.
    ///
    /// # Errors
    /// Fails if the text is no HTTP URL, or has an address to which this node sends nothing.
    pub fn parse_url(&self, text: &str) -> Result<Credential, InvalidCredential> {
        let url = parse_url(text)?;
        let rule = "a loopback, link-local or metadata address must be in notifications.allowed_networks";
        self.addresses.check(&url).map_err(|InternalAddress| InvalidCredential(rule))?;
        Ok(Credential::url(&url))
    }

    /// Makes one attempt, which takes at most ten seconds.
    ///
    /// # Errors
    /// Fails unless the receiver answers with 2xx. It may have got the message nevertheless.
    pub async fn send(
        &self,
        (fleet, vault): (&Fleet, &Vault),
        notification: &Notification,
        message: &Message,
        now: WallTime,
    ) -> Result<(), SendError> {
        let unreadable = if fleet.is_notification_lost(notification) { SendError::Lost } else { SendError::MissingKey };
        let receiver = Receiver::open(&vault.contents(fleet), notification).ok_or(unreadable)?;
        let cluster = fleet.regions().name.as_deref().or(self.cluster_name.as_deref());
        let body = message.body(notification.settings.format, &self.dashboard, cluster).to_string();
        self.post(&receiver, &message.id, body, now).await
    }

    async fn post(&self, receiver: &Receiver, id: &str, body: String, now: WallTime) -> Result<(), SendError> {
        let url = &receiver.url;
        let unix_seconds = now.as_ms() / 1000;
        self.addresses.check(url).map_err(|error| unreachable(&error, url))?;
        let client = self.client.get_or_try_init(|| self.build_client(url)).await?;
        let request = client.post(url.clone()).header("webhook-id", id).header("webhook-timestamp", unix_seconds);
        let request = request.header("webhook-signature", receiver.signature(id, unix_seconds, &body));
        let response = request.header(CONTENT_TYPE, "application/json").body(body).send().await.map_err(|error| {
            if error.is_timeout() {
                return SendError::Unreachable(format!("no answer within {} s", TIMEOUT.as_secs()));
            }
            unreachable(&error.without_url(), url)
        })?;
        let status = response.status();
        let retry_after = parse_retry_after(response.headers().get(RETRY_AFTER));
        if status.is_success() { Ok(()) } else { Err(SendError::Refused { status, retry_after }) }
    }

    async fn build_client(&self, url: &Url) -> Result<Client, SendError> {
        let builder = Client::builder()
            .user_agent(concat!("ampora/", env!("CARGO_PKG_VERSION")))
            .dns_resolver(Arc::new(self.addresses.clone()))
            .redirect(redirect::Policy::none())
            .timeout(TIMEOUT);
        let built = heavy(move || builder.build()).await.map_err(|error| unreachable(&error, url))?;
        built.map_err(|error| unreachable(&error, url))
    }
}

/// Returns the URL of this node's admin listener.
fn own_dashboard(config: &Config) -> String {
    let scheme = if config.admin.tls.is_configured() { "https" } else { "http" };
    let listen = config.admin.listen;
    if listen.ip().is_unspecified() {
        format!("{scheme}://{}:{}", config.node.name.as_deref().unwrap_or("localhost"), listen.port())
    } else {
        format!("{scheme}://{listen}")
    }
}

/// Describes the root cause of an error. The name of the host is left out, because it can be the credential.
fn unreachable(error: &(dyn Error + 'static), url: &Url) -> SendError {
    let cause = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error).to_string();
    SendError::Unreachable(url.host_str().map_or_else(|| cause.clone(), |host| cause.replace(host, "HOST")))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Posts to a receiver on `host` that gives one answer.
    async fn post(networks: &[&str], host: &str, answer: &str) -> Result<(), SendError> {
        let mut config = Config::default();
        config.notifications.allowed_networks = networks.iter().map(|network| network.parse().unwrap()).collect();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{host}:{}/hook", listener.local_addr().unwrap().port());
        let (sender, receiver) =
            (Sender::new(&config), Receiver { url: url.parse().unwrap(), signing_key: vec![7; 32] });
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            while stream.read_u8().await.unwrap() != b'}' {}
            stream.write_all(format!("HTTP/1.1 {answer}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
            std::future::pending().await
        };
        tokio::select! {
            result = sender.post(&receiver, "msg_1", "{}".to_owned(), WallTime::ZERO) => result,
            never = serve => never,
        }
    }

    #[tokio::test]
    async fn an_internal_host_gets_nothing_unless_it_is_allowed() {
        for host in ["localhost", "127.0.0.1"] {
            assert_eq!(post(&[], host, "200 OK").await, Err(SendError::Unreachable(InternalAddress.to_string())));
            assert_eq!(post(&["127.0.0.0/8"], host, "204 No Content").await, Ok(()));
        }
    }

    #[tokio::test]
    async fn a_redirect_is_a_failure_and_a_requested_pause_is_passed_on() {
        let redirected = post(&["127.0.0.0/8"], "127.0.0.1", "307 Moved\r\nlocation: /other").await;
        assert_eq!(redirected.unwrap_err().to_string(), "the receiver answered 307 Temporary Redirect");
        let (status, retry_after) = (StatusCode::TOO_MANY_REQUESTS, Some(Duration::from_secs(7)));
        let limited = post(&["127.0.0.0/8"], "127.0.0.1", "429 Later\r\nretry-after: 7").await;
        assert_eq!(limited, Err(SendError::Refused { status, retry_after }));
    }

    #[test]
    fn an_error_does_not_name_the_host() {
        let error = std::io::Error::other("certificate not valid for name \"k3y.chat.example\"");
        let shown = unreachable(&error, &"https://k3y.chat.example/hook".parse().unwrap()).to_string();
        assert_eq!(shown, "cannot reach the receiver: certificate not valid for name \"HOST\"");
    }
}
