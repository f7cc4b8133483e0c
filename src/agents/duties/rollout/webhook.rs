//! Sends a notification to `rollout.webhook_url` when a version is quarantined.
//! Runs on the node that holds the rollout lease.
//!
//! Pending notifications are not replicated. If the lease holder changes, a notification may be repeated, or its
//! retries may end early.

use std::time::Duration;

use ampora_base::config::Secret;
use ampora_base::telemetry::names;
use ampora_base::timestamp::rfc3339;
use ampora_raft::records::Quarantined;
use ampora_view::redact;
use reqwest::{Client, StatusCode, redirect};
use serde_json::{Value, json};

use super::quarantine_log::QuarantineTracker;
use crate::duties::leases::LeaseGuard;

/// The interval between checks for new quarantines, and the first pause between attempts.
const PERIOD: Duration = Duration::from_secs(1);

/// The time limit of one attempt.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The number of attempts. The pauses between them double, and add up to about a minute.
const ATTEMPTS: u32 = 7;

/// Posts notifications one at a time while the lease is held. Returns immediately if `url` is `None`.
pub async fn perform(lease: LeaseGuard, url: Option<Secret<String>>) {
    let Some(url) = url else { return };
    let server = lease.server();
    let mut tracker = QuarantineTracker::default();
    loop {
        let new = tracker.take_new(&server.consensus.view().fleet, server.clock.wall_time());
        for (group, quarantine) in new {
            let lineage = server.consensus.view().fleet.meta().lineage;
            post_with_retries(url.expose(), &notification(lineage, &group, &quarantine)).await;
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn notification(lineage: u128, group: &str, quarantine: &Quarantined) -> Value {
    let (configuration, version) = (&quarantine.release.configuration, quarantine.release.version);
    json!({
        "type": "version.quarantined",
        "id": format!("{group}/{configuration}@{version}/{}", quarantine.since.as_ms()),
        "at": rfc3339(quarantine.since),
        "cluster_id": format!("{lineage:032x}"),
        "group": group,
        "configuration": configuration,
        "version": version,
        "gate": quarantine.gate.as_str(),
        "failures": quarantine.failures,
        "reason": &*redact::text(&quarantine.reason()),
        // Chat services render this field, so it contains nothing that an agent wrote.
        "text": format!("Ampora quarantined {configuration}@{version} in the group {group}."),
    })
}

async fn post_with_retries(url: &str, body: &Value) {
    let mut pause = PERIOD;
    for attempt in 1..=ATTEMPTS {
        let error = match post(url, body).await {
            Ok(status) if status.is_success() => return,
            Ok(status) => format!("status {status}"),
            // The URL is a secret.
            Err(error) => format!("{:#}", anyhow::Error::new(error.without_url())),
        };
        metrics::counter!(names::WEBHOOK_FAILURES).increment(1);
        let attempts_left = ATTEMPTS - attempt;
        tracing::warn!(error, attempts_left, "the webhook did not accept a notification");
        if attempts_left > 0 {
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }
}

async fn post(url: &str, body: &Value) -> reqwest::Result<StatusCode> {
    let client = Client::builder()
        .user_agent(concat!("ampora/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .timeout(TIMEOUT)
        .build()?;
    Ok(client.post(url).json(body).send().await?.status())
}
