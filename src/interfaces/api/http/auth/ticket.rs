//! Parses and formats *tickets*, the secret values of sessions and login links, and builds the session cookie.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::access::secrets;
use ampora_fleet::records::Role;
use http::{HeaderMap, HeaderValue, header};

use super::holder::Holder;
use super::sessions::SessionScope;
use crate::Api;
use crate::http::auth::{self, Caller, Credential};
use crate::http::browser::RequestedUrl;
use crate::http::extract::ClientAddr;
use crate::http::problem::{Code, Problem};

/// The maximum number of times that a node sleeps while it waits for a ticket's Raft log entry.
const CATCH_UP_SLEEPS_MAX: u32 = 100;
const CATCH_UP_SLEEP: Duration = Duration::from_millis(20);

/// The text before a ticket that is a bearer token. It begins like an API token, for the sake of secret scanners.
const BEARER_PREFIX: &str = "amp_session_";

/// Refers to a session or login link. Its text form is `<log index>_<holder ID>_<secret>`, and then `~<team>` if a
/// person has chosen one.
pub(crate) struct Ticket {
    /// The log index at which the session or link was stored, or 0 for [`SessionScope::Node`].
    pub(crate) log_index: u64,
    holder_id: Arc<str>,
    secret: String,
    /// The chosen team, which is empty for the whole cluster. It needs no protection, because each request checks it
    /// against the bindings.
    pub(crate) team: Option<Arc<str>>,
}

impl Ticket {
    /// Creates a ticket with a secret of 256 random bits.
    pub(crate) fn new(api: &Api, holder: &Holder) -> Ticket {
        Ticket { log_index: 0, holder_id: Arc::clone(holder.id()), secret: auth::random_hex(api), team: None }
    }

    pub(crate) fn parse(text: &str) -> Option<Ticket> {
        let (text, team) = text.split_once('~').map_or((text, None), |(text, team)| (text, Some(team.into())));
        let (index, rest) = text.split_once('_')?;
        let (holder_id, secret) = rest.rsplit_once('_')?;
        Some(Ticket { log_index: index.parse().ok()?, holder_id: holder_id.into(), secret: secret.to_owned(), team })
    }

    pub(crate) fn from_bearer_token(token: &str) -> Option<Ticket> {
        Ticket::parse(token.strip_prefix(BEARER_PREFIX)?)
    }

    /// Returns the form in which a command line sends the ticket.
    pub(crate) fn bearer_token(&self) -> String {
        format!("{BEARER_PREFIX}{self}")
    }

    /// Reads the session cookie of this cluster.
    pub(crate) fn from_cookie(api: &Api, headers: &HeaderMap) -> Option<Ticket> {
        headers.get(header::COOKIE)?;
        let prefix = format!("{}=", cookie_name(api));
        // Cookies of other applications on the same host may contain any bytes.
        let lines = headers.get_all(header::COOKIE).iter();
        let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(prefix.as_bytes()))?;
        Ticket::parse(std::str::from_utf8(value).ok()?)
    }

    pub(crate) fn hash(&self) -> [u8; 32] {
        secrets::hash(&self.secret)
    }

    pub(crate) fn scope(&self) -> SessionScope {
        if self.log_index == 0 { SessionScope::Node } else { SessionScope::Cluster }
    }

    /// Returns the holder of the ticket, unless it has lost access. A person who has lost access to the chosen team
    /// does not fall back to another team, because the next change would then be made in the wrong team.
    pub(crate) fn holder(&self, api: &Api) -> Option<Holder> {
        match self.team.as_deref() {
            Some(team) => Holder::in_team(api, &self.holder_id, Some(team).filter(|team| !team.is_empty())),
            None => Holder::with_id(api, &self.holder_id),
        }
    }

    /// Returns the user of the session, unless it has ended.
    pub(crate) fn caller(&self, api: &Api) -> Option<Caller> {
        let holder = self.holder(api)?;
        let scope = self.scope();
        let hash = self.hash();
        let now = scope.now(api);
        let left_ms = scope.sessions(api, &holder)?.session(&hash, now)?.expires_at.ms_since(now);
        Some(Caller {
            role: match scope {
                SessionScope::Cluster => holder.caller.role,
                SessionScope::Node => Role::Viewer,
            },
            credential: Credential::Session { scope, hash, left_ms },
            ..holder.caller
        })
    }

    /// Waits briefly until this node has applied the ticket's log entry. Behind a load balancer, the first
    /// request after signing in can reach a node before the session has been replicated to it.
    pub(crate) async fn catch_up(&self, api: &Api, client: ClientAddr) {
        let is_behind = || api.backend.view().applied_index < self.log_index;
        if !is_behind() {
            return;
        }
        let catching_up = async {
            for _ in 0..CATCH_UP_SLEEPS_MAX {
                if !is_behind() {
                    break;
                }
                tokio::time::sleep(CATCH_UP_SLEEP).await;
            }
        };
        wait_anonymously(api, client, catching_up).await;
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}_{}", self.log_index, self.holder_id, self.secret)?;
        self.team.iter().try_for_each(|team| write!(f, "~{team}"))
    }
}

/// Runs a wait that precedes the authentication of a request. Returns `None` if the request was evicted because too
/// many requests are waiting. A request that need not wait always completes, so strangers cannot lock anyone out.
pub(crate) async fn wait_anonymously<T>(api: &Api, client: ClientAddr, wait: impl Future<Output = T>) -> Option<T> {
    let slot = api.anonymous_slots.take(client.0)?;
    slot.evicted().run_until_cancelled(wait).await
}

/// Returns the name of the session cookie. Browsers share cookies between the ports of a host, so the name includes a
/// prefix of the cluster id.
fn cookie_name(api: &Api) -> String {
    format!("ampora_session_{:08x}", api.backend.view().fleet.meta().lineage >> 96)
}

/// Returns the value of `Set-Cookie`. A lifetime of 0 removes the cookie.
pub(crate) fn cookie(api: &Api, url: &RequestedUrl, value: &str, lifetime_ms: u64) -> Result<HeaderValue, Problem> {
    let name = cookie_name(api);
    let seconds = lifetime_ms.div_ceil(1_000);
    let secure = if url.is_https { "; Secure" } else { "" };
    let text = format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    HeaderValue::try_from(text).map_err(|error| Problem::new(Code::Internal, error))
}
