//! An agent that polls over TLS, and requests its certificate inside OpAMP.

use ampora_proto::capabilities::agent::ACCEPTS_OPAMP_CONNECTION_SETTINGS;
use ampora_proto::wire::{
    AgentToServer, CertificateRequest, ConnectionSettingsRequest, OpAmpConnectionSettings,
    OpAmpConnectionSettingsRequest, ServerErrorResponseType, ServerToAgent,
};
use prost::Message;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::deadline::until;
use crate::messages;
use crate::tls::TlsServer;

/// Starts a server that issues certificates.
pub(crate) fn issuer() -> TlsServer {
    TlsServer::start(&["opamp.auth=token"])
}

/// Returns a certificate request in PEM whose common name is `name`.
pub(crate) fn csr(key: &KeyPair, name: impl ToString) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name.to_string());
    params.serialize_request(key).unwrap().pem().unwrap()
}

/// Returns the certificate of an offer with its key, in PEM.
pub(crate) fn identity(settings: &OpAmpConnectionSettings, key: &KeyPair) -> String {
    key.serialize_pem() + str::from_utf8(&settings.certificate.as_ref().unwrap().cert).unwrap()
}

/// An agent that opens a connection for each message, with its present token and certificate.
pub(crate) struct Requester<'a> {
    tls: &'a TlsServer,
    pub(crate) uid: Uuid,
    pub(crate) capabilities: u64,
    pub(crate) token: Option<String>,
    pub(crate) identity: Option<String>,
    sequence: u64,
}

impl<'a> Requester<'a> {
    /// Enrolls a new agent with a new token, whose label is `zone=blue`.
    pub(crate) fn enrolled(tls: &'a TlsServer) -> Self {
        let (_, token) = tls.server.create_enrollment_token(&json!({"labels": {"zone": "blue"}}));
        let capabilities = messages::CAPABILITIES | ACCEPTS_OPAMP_CONNECTION_SETTINGS;
        let mut agent =
            Self { tls, uid: messages::uid(), capabilities, token: Some(token), identity: None, sequence: 0 };
        until("the agent is listed", || {
            agent.send(|message| message.agent_description = Some(messages::description(&[]))).unwrap();
            tls.server.has_agent(agent.uid)
        });
        agent
    }

    /// Enrolls a new agent that gets a certificate for `key`, and then uses nothing else.
    pub(crate) fn certified(tls: &'a TlsServer, key: &KeyPair) -> Self {
        let mut agent = Self::enrolled(tls);
        let settings = agent.obtain(key);
        agent.switch_to(identity(&settings, key));
        agent
    }

    /// Sends a message whose content is set by `part`. Fails with the status of a refusal.
    pub(crate) fn send(&mut self, part: impl FnOnce(&mut AgentToServer)) -> Result<ServerToAgent, u16> {
        let mut message = AgentToServer { capabilities: self.capabilities, ..messages::bare(self.uid, self.sequence) };
        self.sequence += 1;
        part(&mut message);
        self.tls.poll_as(self.token.as_deref(), self.identity.as_deref(), &message.encode_to_vec())
    }

    /// Returns whether a heartbeat is answered without an error.
    pub(crate) fn is_served(&mut self) -> bool {
        self.send(|_| {}).is_ok_and(|reply| reply.error_response.is_none())
    }

    /// Sends a request for settings, and repeats it while the server is unavailable.
    pub(crate) fn request_settings(&mut self, opamp: Option<&OpAmpConnectionSettingsRequest>) -> ServerToAgent {
        until("an answer to the request", || {
            let request = ConnectionSettingsRequest { opamp: opamp.cloned() };
            let reply = self.send(|message| message.connection_settings_request = Some(request)).unwrap();
            (messages::error(&reply) != Some(ServerErrorResponseType::Unavailable)).then_some(reply)
        })
    }

    /// Sends a certificate request.
    pub(crate) fn request(&mut self, csr: &str) -> ServerToAgent {
        let certificate_request = Some(CertificateRequest { csr: csr.to_owned().into() });
        self.request_settings(Some(&OpAmpConnectionSettingsRequest { certificate_request }))
    }

    /// Requests a certificate, and returns the settings that contain it.
    pub(crate) fn obtain(&mut self, key: &KeyPair) -> OpAmpConnectionSettings {
        let reply = self.request(&csr(key, self.uid));
        assert_eq!(reply.error_response, None);
        reply.connection_settings.unwrap().opamp.unwrap()
    }

    /// Uses a certificate alone, and waits until the server has recorded that.
    pub(crate) fn switch_to(&mut self, identity: String) {
        (self.token, self.identity) = (None, Some(identity));
        until("the certificate is in use", || self.is_served() && self.credential()["state"] == "valid");
    }

    /// Returns the credential as the API shows it.
    pub(crate) fn credential(&self) -> Value {
        self.tls.server.get(&format!("/agents/{}", self.uid))["credential"].clone()
    }
}
