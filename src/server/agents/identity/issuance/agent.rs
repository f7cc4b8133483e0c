//! Answers a certificate request inside OpAMP (C-180 to C-196).

use ampora_credentials::{CertificateRequest, x509};
use ampora_fleet::records::Transport;
use ampora_proto::capabilities::agent::ACCEPTS_OPAMP_CONNECTION_SETTINGS;
use ampora_proto::frame::Incoming;
use ampora_proto::wire;
use bytes::Bytes;

use super::{Failure, Material, NO_DIRECT_TLS, Order, count, issue};
use crate::identity::{Identities, enrollment};
use crate::sessions::agent::Agent;
use crate::sessions::source::MessageSource;

/// Whether a message asks for settings of its OpAMP connection. A request for other settings is only acknowledged
/// (C-181).
pub(crate) fn is_requested(message: &wire::AgentToServer) -> bool {
    message.connection_settings_request.as_ref().is_some_and(|request| request.opamp.is_some())
}

/// Returns the settings with the agent's new certificate, or else the reply that refuses it.
pub(crate) async fn answer_agent(
    identities: &Identities,
    source: &MessageSource,
    agent: &Agent,
    incoming: &Incoming,
) -> Result<wire::OpAmpConnectionSettings, Box<wire::ServerToAgent>> {
    let result = serve(identities, source, agent, &incoming.message).await;
    count(true, &result);
    result.map_err(|failure| {
        Box::new(match failure {
            Failure::Malformed(reason) | Failure::Refused(reason, _) => {
                enrollment::denial_reply(source, incoming.uid, reason)
            }
            Failure::Unavailable(text) => {
                source.log_refusal("no credential can be issued now", &text);
                enrollment::unavailable_reply(&identities.node, incoming.uid, &text)
            }
        })
    })
}

async fn serve(
    identities: &Identities,
    source: &MessageSource,
    agent: &Agent,
    message: &wire::AgentToServer,
) -> Result<wire::OpAmpConnectionSettings, Failure> {
    let request = message
        .connection_settings_request
        .as_ref()
        .and_then(|settings| settings.opamp.as_ref()?.certificate_request.as_ref());
    let request =
        request.ok_or(Failure::Malformed("the request for connection settings has no certificate request"))?;
    let known = || agent.with(|state| state.session.capabilities());
    let capabilities = if message.capabilities == 0 { known() } else { message.capabilities };
    if capabilities & ACCEPTS_OPAMP_CONNECTION_SETTINGS == 0 {
        return Err(Failure::Malformed("a certificate request needs the capability AcceptsOpAMPConnectionSettings"));
    }
    let principal =
        source.principal.as_ref().ok_or(Failure::Malformed("opamp.auth is open, so agents need no certificate"))?;
    let host = source.server_url.as_deref().and_then(|url| url.strip_prefix("https://"));
    let host = host.ok_or(NO_DIRECT_TLS)?;
    if !source.can_use_certificate {
        return Err(NO_DIRECT_TLS);
    }

    let material = Material::Key(CertificateRequest::parse(&request.csr, agent.uid)?);
    let presented = Some(principal.proof());
    let quota_key = source.quota_key(&identities.node, Some(agent.uid));
    let certificate =
        issue(identities, Order { agent: agent.uid, material, grant: None, presented, quota_key }).await?;
    let scheme = if source.transport() == Transport::WebSocket { "wss" } else { "https" };
    Ok(wire::OpAmpConnectionSettings {
        destination_endpoint: format!("{scheme}://{host}{}", identities.node.settings.path),
        certificate: certificate.map(|certificate| wire::TlsCertificate {
            cert: x509::to_pem(&certificate.der).into(),
            private_key: Bytes::new(),
            ca_cert: x509::to_pem(&certificate.authority.certificate).into(),
        }),
        ..Default::default()
    })
}
