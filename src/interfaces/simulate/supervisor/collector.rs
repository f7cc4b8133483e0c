//! The reports of a collector with one configuration: its effective configuration and the tree of its health.

use std::collections::BTreeMap;

use ampora_proto::wire;
use serde_json::Value;
use uuid::Uuid;

use crate::config::{component_names, merge_files, pipeline_names};
use crate::message::{NO_CONTENT_TYPE, single_file};

/// The target size of an effective configuration. The actual size exceeds it by less than one scrape job, unless the
/// offered configuration alone is larger.
const EFFECTIVE_BYTES: usize = 24_000;

/// The configuration on the supervisor's own disk, with the defaults that a collector fills in.
const LOCAL_CONFIG: &str = include_str!("local.yaml");

/// Stands for the uid in [`LOCAL_CONFIG`], and is as long as one.
const UID_PLACEHOLDER: &str = "uuuuuuuu-uuuu-uuuu-uuuu-uuuuuuuuuuuu";

/// The path of the scrape jobs in [`LOCAL_CONFIG`]. Copies of its one job fill up the effective configuration.
const JOBS_POINTER: &str = "/receivers/prometheus~1local/config/scrape_configs";

/// How far the launch of a collector has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Stopped,
    ExtensionsStarting,
    PipelinesStarting,
    Running,
}

/// A collector with one configuration. Its reports differ between agents only in the uid and in times.
#[derive(Debug)]
pub(super) struct Collector {
    /// The effective configuration, with [`UID_PLACEHOLDER`].
    effective: String,
    /// The names of the extensions in the health tree.
    extensions: Vec<String>,
    /// The names of the pipelines in the health tree, each with the names of its components.
    pipelines: Vec<(String, Vec<String>)>,
}

impl Collector {
    /// Merges the offered files into the local configuration. It fails if a file is not a YAML mapping.
    pub(super) fn new(offered: Option<&wire::AgentConfigMap>) -> Result<Self, yaml_serde::Error> {
        let mut config = merge_files(yaml_serde::from_str(LOCAL_CONFIG)?, offered)?;
        // A supervisor keeps its own extension, whichever extensions the offer lists.
        if let Some(Value::Array(extensions)) = config.pointer_mut("/service/extensions")
            && !extensions.contains(&"opamp".into())
        {
            extensions.push("opamp".into());
        }
        let extensions = component_names(&config["service"], "extension");
        let pipelines = pipeline_names(&config);
        Ok(Self { effective: format_with_jobs(config)?, extensions, pipelines })
    }

    /// Returns the effective configuration of the agent `uid`.
    pub(super) fn effective_config(&self, uid: Uuid) -> wire::EffectiveConfig {
        let body = self.effective.replace(UID_PLACEHOLDER, &uid.to_string());
        wire::EffectiveConfig { config_map: Some(single_file(body.into(), NO_CONTENT_TYPE)) }
    }

    /// Returns the health in a phase that began at `unix_nano`.
    pub(super) fn health(&self, phase: Phase, unix_nano: u64) -> wire::ComponentHealth {
        let pipelines = match phase {
            Phase::Stopped => return wire::ComponentHealth::default(),
            Phase::ExtensionsStarting => &[],
            Phase::PipelinesStarting | Phase::Running => self.pipelines.as_slice(),
        };
        let healthy = phase == Phase::Running;
        let node = |component_health_map| wire::ComponentHealth {
            healthy,
            status: if healthy { "StatusOK" } else { "StatusStarting" }.to_owned(),
            status_time_unix_nano: unix_nano,
            component_health_map,
            ..wire::ComponentHealth::default()
        };
        let group = |names: &[String]| node(names.iter().map(|name| (name.clone(), node(BTreeMap::new()))).collect());
        let groups = pipelines.iter().map(|(name, components)| (name.clone(), group(components)));
        let root = node(groups.chain([("extensions".to_owned(), group(&self.extensions))]).collect());
        wire::ComponentHealth { start_time_unix_nano: if healthy { unix_nano } else { 0 }, ..root }
    }
}

/// Formats a configuration as YAML, with as many scrape jobs as it takes to reach [`EFFECTIVE_BYTES`].
fn format_with_jobs(mut config: Value) -> Result<String, yaml_serde::Error> {
    // The first pass adds one job to learn a job's size, so that the file is formatted only three times.
    let mut text = yaml_serde::to_string(&config)?;
    let mut job_bytes = usize::MAX;
    while text.len() < EFFECTIVE_BYTES
        && let Some(Value::Array(jobs)) = config.pointer_mut(JOBS_POINTER)
        && let Some(first) = jobs.first().map(Value::to_string)
    {
        let bytes_before = text.len();
        let copies = (EFFECTIVE_BYTES - text.len()).div_ceil(job_bytes);
        for _ in 0..copies {
            let name = format!("service-{:02}", jobs.len());
            jobs.push(yaml_serde::from_str(&first.replace("service-00", &name))?);
        }
        text = yaml_serde::to_string(&config)?;
        job_bytes = (text.len() - bytes_before) / copies;
    }
    Ok(text)
}
