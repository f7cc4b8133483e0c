//! Converts agents' reports into record updates, and stores their large parts (*bodies*) in files.
//!
//! All fields are truncated, so that a record stays within its size limit whatever an agent sends. Texts are redacted
//! here, before the Raft log, the audit or a backup can copy them. Labels are not: selectors must match them exactly.

use std::borrow::Cow;
use std::sync::Arc;

use ampora_base::net::limits::QuotaKey;
use ampora_collector::synopsis;
use ampora_fleet::records::{
    AgentPackages, AgentUpdate, CapabilityNames, ConfigReport, ConfigStatus, Description, DescriptionFields, Health,
    PackageState, PipelineSet,
};
use ampora_fleet::state::limits::{KEY_BYTES_MAX, REPORTED_ERROR_BYTES_MAX};
use ampora_ids::{BodyHash, InstanceUid};
use ampora_proto::attributes;
use ampora_proto::excerpt::excerpt;
use ampora_proto::session::Report;
use ampora_proto::wire;
use ampora_storage::bodies::CompactBody;
use ampora_text::truncate_bytes;
use ampora_time::WallTime;
use bytes::Bytes;
use prost::Message;

use super::bodies::{BodyKind, BodyReporter, ReportedBodies};
use super::labels;

/// The size to which a long text is shortened before redaction.
///
/// Redaction runs before the final truncation, because truncating could remove the key by which a secret is recognized.
const REDACTION_INPUT_BYTES_MAX: usize = 8 * 1024;

/// The maximum size of a hash that an agent reports. SHA-512 is the longest in use.
const HASH_BYTES_MAX: usize = 64;

/// The maximum total size of custom capability names in a record. The session keeps the complete list.
const CUSTOM_CAPABILITIES_BYTES_MAX: usize = 384;

/// The maximum size of an agent's name. A host name has up to 253 bytes.
const NAME_BYTES_MAX: usize = 256;
const TYPE_BYTES_MAX: usize = 128;
const SHORT_TEXT_BYTES_MAX: usize = 64;

/// The parts of a message that are expensive to convert: its description, health and effective configuration.
///
/// An agent's first message needs them three times: for the claim, to select a configuration, and for the report.
#[derive(Debug)]
pub struct LargeParts {
    /// The description, truncated to fit into a record.
    pub description: Option<Arc<Description>>,
    /// The summary of the health, and the encoded `ComponentHealth` message.
    pub health: Option<(Health, Body)>,
    /// The encoded `EffectiveConfig` message.
    pub effective: Option<Body>,
    /// The pipelines of the effective configuration, if they are known.
    pipelines: Option<PipelineSet>,
}

/// An encoded part of a report.
#[derive(Debug)]
pub struct Body {
    /// The encoded message.
    pub content: CompactBody,
    /// The hash under which it is stored.
    pub hash: BodyHash,
    is_stored: bool,
}

impl LargeParts {
    /// Converts the parts of a message that has not reached the session yet.
    pub fn of_message(uid: InstanceUid, message: &wire::AgentToServer) -> Box<Self> {
        let health = message.health.as_ref();
        let effective = message.effective_config.as_ref();
        Box::new(Self::new(uid, message.agent_description.as_ref(), health, effective))
    }

    /// Converts the parts of a report.
    pub fn of_report(uid: InstanceUid, report: &Report) -> Self {
        let health = report.health.as_ref();
        let effective = report.effective_config.as_ref();
        Self::new(uid, report.description.as_ref(), health, effective)
    }

    /// Encodes the effective configuration as its difference from a similar one, unless it is already encoded or
    /// stored.
    pub fn compact(&mut self, bodies: &ReportedBodies, quota_key: &QuotaKey) {
        if let Some(body) = self.effective.as_mut().filter(|body| !body.is_stored && body.content.base().is_none()) {
            body.content = bodies.compact(quota_key.clone(), body.hash, body.content.to_bytes());
        }
    }

    fn new(
        uid: InstanceUid,
        reported: Option<&wire::AgentDescription>,
        tree: Option<&wire::ComponentHealth>,
        effective: Option<&wire::EffectiveConfig>,
    ) -> Self {
        Self {
            description: reported.map(|reported| Arc::new(description(uid, reported))),
            health: tree.map(|tree| (health(tree), Body::of(tree))),
            effective: effective.map(Body::of),
            pipelines: effective.and_then(synopsis::reported_pipelines),
        }
    }
}

impl Body {
    fn of(message: &impl Message) -> Self {
        let bytes = Bytes::from(message.encode_to_vec());
        Self { hash: BodyHash::of(&bytes), content: bytes.into(), is_stored: false }
    }
}

/// Converts a report into an update and stores its bodies.
///
/// The description, health and effective configuration are taken from `parts`. If the agent's health has changed,
/// `wall_time` is recorded as the time of the change.
pub fn to_update(
    reporter: &BodyReporter,
    report: &Report,
    parts: &mut LargeParts,
    bodies: &ReportedBodies,
    wall_time: WallTime,
) -> AgentUpdate {
    let put = |kind, body: &mut Body| {
        body.is_stored = body.is_stored || bodies.put(reporter, kind, body.hash, &body.content);
        body.is_stored.then_some(body.hash)
    };
    let health = parts.health.as_mut().map(|(summary, body)| Health {
        since: wall_time,
        body: put(BodyKind::Health, body),
        ..summary.clone()
    });
    // Even if the body is dropped, its hash records that the configuration changed.
    let effective = parts.effective.as_mut();
    let effective = effective.map(|body| put(BodyKind::Effective, body).unwrap_or(body.hash));
    let components = report.available_components.as_ref();
    AgentUpdate {
        description: parts.description.clone(),
        capabilities: report.capabilities,
        health,
        config: report.remote_config_status.as_ref().map(config_report),
        sent_hash: None,
        sent_telemetry: None,
        unrenderable: None,
        effective,
        pipelines: parts.pipelines,
        components_hash: components.filter(|list| !list.hash.is_empty()).map(|list| clip_hash(&list.hash)),
        components: components
            .filter(|list| !list.components.is_empty())
            .and_then(|list| put(BodyKind::Components, &mut Body::of(list))),
        packages: report.package_statuses.as_ref().map(packages),
        custom_capabilities: report.custom_capabilities.as_ref().map(custom_capabilities),
        moves_body_node: false,
        host_readers: None,
    }
}

/// Returns the custom capability names that fit into a record. Skips names that are too long to be used
/// in a custom message.
fn custom_capabilities(reported: &wire::CustomCapabilities) -> CapabilityNames {
    let names = reported.capabilities.iter();
    let names = names.filter(|name| (1..=KEY_BYTES_MAX).contains(&name.len()));
    let mut kept = Vec::new();
    let mut has_more = false;
    let mut bytes_left = CUSTOM_CAPABILITIES_BYTES_MAX - 1;
    for name in names {
        if name.len() < bytes_left {
            bytes_left -= name.len() + 1;
            kept.push(Arc::from(name.as_str()));
        } else {
            has_more = true;
        }
    }
    CapabilityNames { names: kept.into_boxed_slice(), has_more }
}

/// Converts a description, truncated to fit into a record.
pub fn description(uid: InstanceUid, reported: &wire::AgentDescription) -> Description {
    let attributes = attributes::merged(reported);
    let identity = attributes::identity(&attributes, uid);
    let selected = labels::select_within_limits(attributes, reported);
    let fields = DescriptionFields {
        name: redacted_prefix(&identity.name, NAME_BYTES_MAX),
        agent_type: redacted_prefix(&identity.agent_type, TYPE_BYTES_MAX),
        agent_version: redacted_prefix(&identity.agent_version, SHORT_TEXT_BYTES_MAX),
        labels: selected.labels,
        truncated: selected.has_dropped,
    };
    fields.pack()
}

/// Summarizes a health tree, without its time and body.
fn health(tree: &wire::ComponentHealth) -> Health {
    let top = Health::new(
        tree.healthy,
        redacted_excerpt(&tree.status, 2 * SHORT_TEXT_BYTES_MAX),
        clip_error(&tree.last_error),
    );
    super::health::with_components(top, tree)
}

/// Converts a configuration status. An unknown status number is treated as unset (C-314).
pub(super) fn config_report(status: &wire::RemoteConfigStatus) -> ConfigReport {
    let outcome = match wire::RemoteConfigStatuses::try_from(status.status) {
        Ok(wire::RemoteConfigStatuses::Applied) => ConfigStatus::Applied,
        Ok(wire::RemoteConfigStatuses::Applying) => ConfigStatus::Applying,
        Ok(wire::RemoteConfigStatuses::Failed) => ConfigStatus::Failed,
        Ok(wire::RemoteConfigStatuses::Unset) | Err(_) => ConfigStatus::Unset,
    };
    ConfigReport::new(clip_hash(&status.last_remote_config_hash), outcome, clip_error(&status.error_message))
}

fn packages(statuses: &wire::PackageStatuses) -> AgentPackages {
    use wire::PackageStatusEnum::{Downloading, InstallFailed, InstallPending, Installed, Installing};
    let offered_hash = clip_hash(&statuses.server_provided_all_packages_hash);
    let mut totals = AgentPackages { offered_hash, ..AgentPackages::default() };
    let failures = statuses.packages.values().filter(|package| package.status == InstallFailed as i32).count();
    let error_bytes_max = AgentPackages::ERROR_BYTES_MAX / failures.clamp(1, AgentPackages::STATES_MAX);
    for package in statuses.packages.values() {
        let status = wire::PackageStatusEnum::try_from(package.status);
        let (count, hash) = match status {
            Ok(Installed) => (&mut totals.installed, &package.agent_has_hash),
            Ok(InstallFailed) => (&mut totals.failed, &package.server_offered_hash),
            Ok(InstallPending | Installing | Downloading) | Err(_) => {
                (&mut totals.pending, &package.server_offered_hash)
            }
        };
        *count += 1;
        if totals.states.len() >= AgentPackages::STATES_MAX {
            continue;
        }
        let Ok(hash) = hash[..].try_into() else { continue };
        #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
        let percent = package.download_details.map_or(0, |details| (details.download_percent as u8).min(100));
        let state = match status {
            Ok(Installed) => PackageState::Stored,
            Ok(InstallFailed) => PackageState::failed(redacted_excerpt(&package.error_message, error_bytes_max)),
            Ok(Installing) => PackageState::Downloading(100),
            Ok(InstallPending | Downloading) | Err(_) => PackageState::Downloading(percent),
        };
        totals.states.push((hash, state));
    }
    totals
}

/// Redacts and truncates an error for a record.
pub fn clip_error(text: &str) -> Arc<str> {
    redacted_excerpt(text, REPORTED_ERROR_BYTES_MAX)
}

/// Redacts and truncates a message. Keeps both ends, because the cause is usually in the last lines.
fn redacted_excerpt(text: &str, bytes_max: usize) -> Arc<str> {
    excerpt(&ampora_redact::text(&excerpt(text, REDACTION_INPUT_BYTES_MAX)), bytes_max).into()
}

/// Redacts a name, and keeps its beginning. Selectors compare names, so only a likely secret is removed.
fn redacted_prefix(text: &str, bytes_max: usize) -> Cow<'_, str> {
    let text = ampora_redact::text_with_threshold(
        truncate_bytes(text, REDACTION_INPUT_BYTES_MAX),
        ampora_redact::Certainty::Likely,
    );
    if text.len() <= bytes_max { text } else { truncate_bytes(&text, bytes_max).to_owned().into() }
}

fn clip_hash(hash: &[u8]) -> Vec<u8> {
    hash[..hash.len().min(HASH_BYTES_MAX)].to_vec()
}

#[cfg(test)]
mod tests {
    use ampora_fleet::records::{AgentRecord, Profile};

    use ampora_time::BootTime;

    use super::*;

    #[test]
    fn a_long_error_keeps_its_reason_and_shows_no_part_of_a_secret() {
        let secret = "s3cr3t".repeat(60);
        let log = "info\tnothing to see\n".repeat(50_000);
        let text = format!("collector exited\n{log}password={secret} was refused\n");
        let clipped = clip_error(&text);
        assert!(clipped.len() <= REPORTED_ERROR_BYTES_MAX, "{}", clipped.len());
        assert!(clipped.starts_with("collector exited\n") && clipped.ends_with(" was refused"), "{clipped}");
        assert!(!clipped.contains("cr3t"), "{clipped}");
        assert_eq!(&*clip_error("short"), "short");
    }

    #[test]
    fn short_texts_are_redacted_too() {
        let text = "postgres://otel:hunter2@db/otel";
        let tree = wire::ComponentHealth { status: text.into(), last_error: text.into(), ..Default::default() };
        let status = wire::RemoteConfigStatus { error_message: text.into(), ..Default::default() };
        let value = Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(text.into())) });
        let keys = ["host.name", "service.name", "service.version"];
        let attributes = keys.map(|key| wire::KeyValue { key: key.to_owned(), value: value.clone() });
        let reported = wire::AgentDescription { identifying_attributes: attributes.into(), ..Default::default() };
        let described =
            DescriptionFields { labels: Vec::new(), ..description(InstanceUid::nil(), &reported).unpack() }.pack();
        let stored = format!("{:?}", (health(&tree), config_report(&status), described));
        assert_eq!((stored.matches("@db/otel").count(), stored.contains("hunter2")), (6, false), "{stored}");
    }

    #[test]
    fn the_error_of_a_package_is_classified_on_arrival() {
        let package = wire::PackageStatus {
            status: wire::PackageStatusEnum::InstallFailed.into(),
            server_offered_hash: vec![1; 32].into(),
            error_message: "no_space: 4 MB are free".to_owned(),
            ..Default::default()
        };
        let statuses =
            wire::PackageStatuses { packages: [("otelcol".to_owned(), package)].into(), ..Default::default() };
        let summary = packages(&statuses);
        let (_, state) = &summary.states[0];
        assert_eq!(state.error().unwrap().class.fault(), Some(ampora_packaging::Fault::NoSpace));
    }

    /// Returns a report in which every field is oversized.
    fn oversized_report() -> Report {
        let text = || "x".repeat(5_000);
        let string_attribute = |key: String| wire::KeyValue {
            key,
            value: Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue("v".repeat(90))) }),
        };
        let mut attributes: Vec<_> = (0..200).map(|n| string_attribute(format!("key.{n}"))).collect();
        for key in ["host.name", "service.name", "service.version"] {
            let mut attribute = string_attribute(key.to_owned());
            attribute.value = Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(text())) });
            attributes.push(attribute);
        }
        Report {
            description: Some(wire::AgentDescription { identifying_attributes: attributes, ..Default::default() }),
            capabilities: Some(u64::MAX),
            health: Some(wire::ComponentHealth { last_error: text(), status: text(), ..Default::default() }),
            effective_config: Some(wire::EffectiveConfig::default()),
            remote_config_status: Some(wire::RemoteConfigStatus {
                last_remote_config_hash: vec![1; 5_000].into(),
                status: wire::RemoteConfigStatuses::Failed.into(),
                error_message: text(),
            }),
            package_statuses: Some(wire::PackageStatuses {
                server_provided_all_packages_hash: vec![1; 5_000].into(),
                ..Default::default()
            }),
            custom_capabilities: Some(wire::CustomCapabilities {
                capabilities: (0..100).map(|n| format!("{n:064}")).collect(),
            }),
            available_components: Some(wire::AvailableComponents { hash: vec![1; 5_000].into(), ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn oversized_report_still_fits_into_a_record() {
        use ampora_fleet::records::ConfigState;
        use ampora_fleet::state::limits::SERVER_LABELS_MAX;
        use ampora_fleet::state::sizes::record_bytes;
        use ampora_ids::ConfigHash;
        let dir = tempfile::tempdir().unwrap();
        let files = ampora_storage::bodies::Bodies::open(dir.path()).unwrap();
        let bodies = ReportedBodies::start(files).unwrap();
        let uid = InstanceUid::from_u128(1);
        let reporter = BodyReporter::new(uid, QuotaKey::default(), None, BootTime::ZERO);
        let report = oversized_report();
        let mut parts = LargeParts::of_report(uid, &report);
        let update = to_update(&reporter, &report, &mut parts, &bodies, WallTime::MAX);
        let label = |n: usize| (format!("{n:02}").into(), "v".repeat(14).into());
        let server_labels: Vec<_> = (0..SERVER_LABELS_MAX).map(label).collect();
        let config = update.config.unwrap();
        let record = AgentRecord {
            uid,
            description: update.description.unwrap(),
            profile: Arc::new(Profile {
                server_labels,
                components_hash: update.components_hash.map(Vec::into_boxed_slice),
                components: update.effective,
                packages: update.packages.map(Box::new),
                custom_capabilities: update.custom_capabilities.unwrap(),
            }),
            capabilities: u64::MAX,
            health: update.health,
            config: Arc::new(ConfigState {
                reported_hash: Some(config.hash.into()),
                status: config.status,
                error: config.error,
                error_class: config.error_class,
                sent_hash: Some(ConfigHash([1; 32])),
                failed_hash: Some(ConfigHash([2; 32])),
                pipelines: Some(PipelineSet::default()),
                is_failure_retracted: true,
                host_readers: Some(ampora_fleet::records::HostReaders::Custom),
            }),
            rollout_history: Arc::default(),
            effective: update.effective,
            body_node: ampora_ids::NodeId(u64::MAX),
            session: None,
            released: None,
            first_seen: WallTime::MAX,
            last_change: WallTime::MAX,
            first_seen_fleet: ampora_time::FleetTime::MAX.into(),
        };
        let bytes = record_bytes(&record);
        assert!(bytes <= AgentRecord::BYTES_MAX, "{bytes} bytes");
        assert!(bytes > AgentRecord::BYTES_MAX * 9 / 10, "{bytes} bytes");
        assert!(record.description.is_truncated());
    }
}
