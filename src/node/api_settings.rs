//! Derives the settings of the REST API from the node's configuration.

use std::time::Duration;

use ampora_api::Dashboard;
use ampora_api::http::hosts::Hosts;
use ampora_api::http::settings::RelyingParty;
use ampora_base::config::{Auth, Config};
use ampora_notifications::Sender;
use ampora_replay::Collectors;

pub(super) fn api_settings(config: &Config, dashboard: Dashboard) -> ampora_api::http::settings::Settings {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    ampora_api::http::settings::Settings {
        cluster_name: config.cluster.name.as_deref().map(Into::into),
        event_batch_interval: config.live.coalesce,
        agents_enroll: config.opamp.auth == Some(Auth::Token),
        requires_client_certificates: config.opamp.tls.client_ca_file.is_some(),
        certificate_lifetime_ms: ms(config.agents.certificate_lifetime),
        collector_image: config.agents.collector_image.clone(),
        ownership_ttl_ms: ms(config.dispatch.ownership_ttl),
        backup_age_max: config.backup.age_max(),
        voters_max: config.cluster.voters,
        max_connections: config.opamp.max_connections,
        metrics_need_token: config.metrics.auth == Auth::Token,
        hosts: allowed_hosts(config),
        public_url: config.admin.public_url.clone(),
        proxy_auth: config.admin.proxy_auth,
        relying_party: config.admin.public_url.as_ref().and_then(|url| RelyingParty::new(&config.oidc, url)),
        opamp_path: config.opamp.path.clone(),
        opamp_url: if config.opamp.advertise.is_none() { config.opamp.public_url.clone() } else { None },
        opamp_tls: config.opamp.tls.is_configured(),
        sender: Sender::new(config),
        collectors: Collectors::new(config.replay.collectors.iter().map(Into::into).collect()).into(),
        dashboard,
        ..ampora_api::http::settings::Settings::default()
    }
}

/// Returns the allowed host names: `admin.hosts`, the node's name, its advertised addresses and the host of
/// `admin.public_url`. With TLS, every name is allowed.
fn allowed_hosts(config: &Config) -> Hosts {
    if config.admin.tls.is_configured() {
        return Hosts::Any;
    }
    let own_names = [&config.node.name, &config.opamp.advertise, &config.peer.advertise];
    let own_names = own_names.into_iter().flatten();
    let public_host = config.admin.public_url.as_ref().and_then(|url| url.rsplit('/').next());
    Hosts::named(config.admin.hosts.iter().chain(own_names).map(String::as_str).chain(public_host))
}
