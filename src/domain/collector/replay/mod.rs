//! Rewrites a configuration for a replay, which runs a sample of records through its processors.
//!
//! Each pipeline gets one local OTLP receiver instead of its own receivers. After each processor (a *step*), an
//! exporter posts a copy of the records to a local HTTP server (the *sink*).
//!
//! The generated configuration has only processors and connectors that read no file and open no connection. Its only
//! `${…}` references name environment variables that the caller has given, or that have a default.

mod treatment;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Variables};
use ampora_flow::Signal;
use ampora_proto::config::Files;
use serde_json::{Value, json};

pub(crate) use self::treatment::is_self_contained;
pub use self::treatment::{ReplayedComponent, Treatment};
use crate::composition::{Composition, CompositionError, Layer};
use crate::destinations;
use crate::inventory::to_json;
use crate::pipelines::{self, Pipeline, type_of};
use crate::template::{Problem, ValueError, ValueKind};
use crate::tree::YamlNode;
use crate::variables;

/// The value of every secret in a replay, and of labels that are not known.
pub const PLACEHOLDER: &str = "ampora-placeholder";

/// The maximum number of steps in all pipelines. The sink gets a copy of the sample for each.
const STEPS_MAX: usize = 128;

/// Returns the files that a replay runs, on a node as well as in the command line. A placeholder stands for every
/// secret, and without an `agent` for every label.
///
/// # Errors
/// Fails if the layers conflict, or lack a variable.
pub fn compose(layers: &[(Layer, Files)], agent: Option<&AgentRecord>) -> Result<Files, CompositionError> {
    let composition = Composition::new(layers)?;
    let filled = composition.fill(|kind, name| match agent {
        Some(agent) if kind == ValueKind::Label => agent.label(name).flatten(),
        Some(_) | None => Some(PLACEHOLDER),
    });
    // If a reference cannot be filled in, the replay substitutes a value for it.
    Ok(filled.unwrap_or_else(|_| composition.template().files().clone()))
}

/// Like [`compose`], for a configuration and its parts that belong to no group, each with its name. A placeholder also
/// stands for every variable without a default.
///
/// # Errors
/// Fails if the files conflict, or have a malformed reference.
pub fn compose_without_group(sources: &[(&str, &Files)]) -> Result<Files, CompositionError> {
    let layers = sources.iter().map(|&(name, files)| {
        let mut layer = Layer::unstored(name.to_owned(), Variables::new());
        if let Err(ValueError { problem: Problem::MissingVariables(names), .. }) =
            variables::render(files, &layer.variables, layer.source.rules)
        {
            layer.variables = names.into_iter().map(|name| (name.into(), PLACEHOLDER.into())).collect();
        }
        (layer, files.clone())
    });
    compose(&Vec::from_iter(layers), None)
}

/// The version and the components of the collector binary that runs replays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CollectorBuild {
    pub version: String,
    /// The names of the environment variables with which it is started.
    pub environment: BTreeSet<String>,
    /// Maps a section and a type without underscores, such as `otlphttp`, to this build's spelling, such as
    /// `otlp_http`.
    types: BTreeMap<(String, String), String>,
}

impl CollectorBuild {
    /// Reads the output of `otelcol components`.
    ///
    /// # Errors
    /// Fails with the reason if the text is something else, or if the collector lacks a component that every replay
    /// needs.
    pub fn parse(text: &str) -> Result<Self, String> {
        let root = crate::synopsis::parse_yaml(text.as_bytes());
        let version = root.as_ref().and_then(|root| root.at(&["buildinfo", "version"])?.text());
        let (root, version) = root.as_ref().zip(version).ok_or("it does not list its components like a collector")?;
        let mut build = Self { version: version.to_owned(), ..Self::default() };
        for (section, list) in root.entries().iter().filter_map(|(key, list)| Some((key.text()?, list))) {
            let names = list.items().iter().filter_map(|item| item.get("name")?.text());
            build.types.extend(names.map(|name| ((section.to_owned(), type_of(name)), name.to_owned())));
        }
        let needed = [("receivers", "otlp"), ("exporters", "otlphttp"), ("connectors", "forward")];
        match needed.into_iter().find(|(section, name)| build.name_of(section, name).is_none()) {
            Some((section, name)) => Err(format!("it lacks `{name}` among its {section}")),
            None => Ok(build),
        }
    }

    fn name_of(&self, section: &str, id: &str) -> Option<&String> {
        self.types.get(&(section.to_owned(), type_of(id)))
    }
}

/// A pipeline in a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedPipeline {
    pub id: String,
    pub signal: Signal,
    /// The IDs of its receivers, including connectors.
    pub receivers: Vec<String>,
    /// Its processors.
    pub steps: Vec<ReplayedComponent>,
    /// The IDs of its exporters, including connectors, each with its address.
    pub exporters: Vec<(String, Option<Arc<str>>)>,
    /// All of its components, from the receivers to the exporters.
    pub components: Vec<ComponentUse>,
}

/// A component of a pipeline, in the form in which it is compared with that of another configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComponentUse {
    pub id: String,
    pub treatment: Treatment,
    /// The list of the pipeline that names it, such as `receivers`.
    list: &'static str,
    /// A hash of its settings as they are written, with their references.
    settings: u64,
}

impl ComponentUse {
    fn all_of(root: &YamlNode, pipeline: &Pipeline, build: &CollectorBuild) -> Vec<Self> {
        let mut components = Vec::new();
        let Pipeline { receivers, processors, exporters, .. } = pipeline;
        for (list, ids) in [("receivers", receivers), ("processors", processors), ("exporters", exporters)] {
            for id in ids {
                let section =
                    if list != "processors" && pipelines::is_connector(root, id) { "connectors" } else { list };
                let treatment = match section {
                    "receivers" | "exporters" => Treatment::Skipped(format!("a replay runs no {section}")),
                    _ => ReplayedComponent::new(root, section, id, build).treatment,
                };
                let settings = pipelines::settings(root, section, id).map_or(Value::Null, to_json);
                let settings = BuildHasherDefault::<DefaultHasher>::default().hash_one(settings);
                components.push(Self { id: id.clone(), treatment, list, settings });
            }
        }
        components
    }
}

/// One of the generated pipelines into which a [`PlannedPipeline`] is cut. It ends with an exporter to the sink.
struct SubPipeline<'a> {
    processor: Option<&'a String>,
    /// The number of steps before its exporter, including those that do not run.
    steps_done: usize,
}

/// The reason why files cannot be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The files are for another kind of agent, or a `${…}` reference stands for pipelines or components.
    #[error("the files do not spell out the pipelines of a collector")]
    NoPipelines,
    /// The pipelines have too many steps.
    #[error("the pipelines have more than {STEPS_MAX} processors")]
    TooLarge,
}

/// The replay of one configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub pipelines: Vec<PlannedPipeline>,
    /// The connectors that the pipelines use. One that does not run counts as an exporter.
    pub connectors: BTreeMap<String, ReplayedComponent>,
    /// The IDs of the receivers in the configuration with which this one is compared. They are not new, so `route` does
    /// not mistake them for renamed receivers.
    pub earlier_receivers: BTreeSet<String>,
    /// The name of the exporter for OTLP/HTTP.
    exporter: String,
}

impl Plan {
    /// Plans the replay of merged files.
    ///
    /// # Errors
    /// See [`PlanError`].
    pub fn new(files: &Files, build: &CollectorBuild) -> Result<Self, PlanError> {
        let root = destinations::merge_readable_files(files).ok_or(PlanError::NoPipelines)?;
        let all = pipelines::read(&root).filter(|all| !all.is_empty()).ok_or(PlanError::NoPipelines)?;
        if all.iter().map(|pipeline| pipeline.processors.len()).sum::<usize>() > STEPS_MAX {
            return Err(PlanError::TooLarge);
        }
        let ends = all.iter().flat_map(|pipeline| pipeline.receivers.iter().chain(&pipeline.exporters));
        let connectors: BTreeSet<_> = ends.filter(|id| pipelines::is_connector(&root, id)).collect();
        let connectors =
            connectors.into_iter().map(|id| (id.clone(), ReplayedComponent::new(&root, "connectors", id, build)));
        let plan_pipeline = |pipeline: &Pipeline| PlannedPipeline {
            id: pipeline.id.clone(),
            signal: pipeline.signal,
            components: ComponentUse::all_of(&root, pipeline, build),
            receivers: pipeline.receivers.clone(),
            steps: pipeline
                .processors
                .iter()
                .map(|id| ReplayedComponent::new(&root, "processors", id, build))
                .collect(),
            exporters: Vec::from_iter(
                pipeline
                    .exporters
                    .iter()
                    .map(|id| (id.clone(), destinations::first_address(&root, id, pipeline.signal.name()))),
            ),
        };
        let exporter = build.name_of("exporters", "otlphttp").cloned().unwrap_or_default();
        let pipelines = all.iter().map(plan_pipeline).collect();
        let connectors = connectors.collect();
        Ok(Self { pipelines, connectors, earlier_receivers: BTreeSet::new(), exporter })
    }

    /// Returns `true` if an ID is that of a connector which runs.
    pub fn is_running_connector(&self, id: &str) -> bool {
        self.connectors.get(id).is_some_and(ReplayedComponent::runs)
    }

    /// Returns `true` if an ID is that of a connector which feeds no pipeline of this signal.
    pub fn converts_signal(&self, id: &str, signal: Signal) -> bool {
        let mut fed = self.pipelines.iter().filter(|pipeline| pipeline.receivers.iter().any(|own| own == id));
        self.connectors.contains_key(id) && fed.all(|pipeline| pipeline.signal != signal)
    }

    /// Makes the steps that compare with the clock take this time as the present, so that a sample does not age.
    pub fn set_clock(&mut self, unix_nanos: u64) {
        let steps =
            self.pipelines.iter_mut().flat_map(|pipeline| &mut pipeline.steps).chain(self.connectors.values_mut());
        steps.for_each(|step| step.set_clock(unix_nanos));
    }

    /// Returns the indices of the pipelines into which a batch from one of these `receivers` is fed.
    ///
    /// If no pipeline has such a receiver, a new receiver of the same type is taken to be the renamed one. If
    /// `receivers` is empty, all pipelines of the signal that have a receiver are returned.
    pub fn route(&self, signal: Signal, receivers: &[Arc<str>]) -> Vec<usize> {
        let matching = |is_meant: &dyn Fn(&str) -> bool| {
            let is_fed = |pipeline: &PlannedPipeline| {
                pipeline.receivers.iter().any(|id| !self.connectors.contains_key(id) && is_meant(id))
            };
            let pipelines =
                self.pipelines.iter().zip(0..).filter(|(pipeline, _)| pipeline.signal == signal && is_fed(pipeline));
            Some(Vec::from_iter(pipelines.map(|(_, index)| index))).filter(|found| !found.is_empty())
        };
        let by_id =
            matching(&|id| receivers.is_empty() || receivers.iter().any(|sample_receiver| **sample_receiver == *id));
        let is_renamed = |id: &str| {
            !self.earlier_receivers.contains(id)
                && receivers.iter().any(|sample_receiver| type_of(sample_receiver) == type_of(id))
        };
        by_id.or_else(|| matching(&is_renamed)).unwrap_or_default()
    }

    /// Returns `true` if a step is approximate, as every step with state is.
    pub fn has_approximate_step(&self) -> bool {
        let mut steps = self.pipelines.iter().flat_map(|pipeline| &pipeline.steps).chain(self.connectors.values());
        steps.any(|step| matches!(step.treatment, Treatment::Approximate(_)))
    }

    /// Returns `true` if an exporter belongs to a pipeline that a connector feeds.
    pub fn is_downstream_of(&self, exporter: &str, connector: &str) -> bool {
        let mut fed = self.pipelines.iter().filter(|pipeline| pipeline.receivers.iter().any(|id| id == connector));
        fed.any(|pipeline| pipeline.exporters.iter().any(|(id, _)| id == exporter))
    }

    /// Writes the configuration for the collector of the replay.
    ///
    /// Pipeline `n` listens on `ports[n]`. After each step `k` that runs, counted from 1, it posts its records to
    /// `{sink}/n/k`. It posts its input, with `k = 0`, only if a connector feeds it or none of its steps runs.
    pub fn to_collector_config(&self, ports: &[u16], sink: &str) -> String {
        let mut root = json!({"receivers": {}, "exporters": {}, "service": {"telemetry": {
            "metrics": {"level": "none"},
            "logs": {"encoding": "json", "sampling": {"enabled": false}, "disable_stacktrace": true},
        }}});
        let mut connectors: BTreeMap<_, _> = self
            .connectors
            .values()
            .filter(|connector| connector.runs())
            .map(|connector| (connector.id.clone(), connector.settings.as_str()))
            .collect();
        for ((index, pipeline), port) in self.pipelines.iter().enumerate().zip(ports) {
            let listener = format!("otlp/replay-{index}");
            root["receivers"][&listener] = json!({"protocols": {"http": {"endpoint": format!("127.0.0.1:{port}")}}});
            let feeders = pipeline.receivers.iter().filter(|id| self.is_running_connector(id)).cloned();
            let mut name = pipeline.id.clone();
            let mut receivers = Vec::from_iter([listener].into_iter().chain(feeders));
            let running = pipeline.steps.iter().zip(1..).filter(|(step, _)| step.runs());
            let mut sub_pipelines: Vec<_> =
                running.map(|(step, steps_done)| SubPipeline { processor: Some(&step.id), steps_done }).collect();
            if receivers.len() > 1 || sub_pipelines.is_empty() {
                sub_pipelines.insert(0, SubPipeline { processor: None, steps_done: 0 });
            }
            for (position, SubPipeline { processor, steps_done }) in sub_pipelines.iter().enumerate() {
                let exporter = format!("{}/replay-{index}-{steps_done}", self.exporter);
                let next = format!("replay-{index}-{steps_done}");
                root["exporters"][&exporter] = json!({
                    format!("{}_endpoint", pipeline.signal): format!("{sink}/{index}/{steps_done}"),
                    "compression": "none",
                    "retry_on_failure": {"enabled": false},
                    "sending_queue": {"enabled": false},
                });
                let onward: Vec<_> = if position + 1 < sub_pipelines.len() {
                    connectors.insert(format!("forward/{next}"), "{}");
                    vec![format!("forward/{next}")]
                } else {
                    pipeline
                        .exporters
                        .iter()
                        .map(|(id, _)| id.clone())
                        .filter(|id| self.is_running_connector(id))
                        .collect()
                };
                let exporters = [&[exporter], &onward[..]].concat();
                root["service"]["pipelines"][&name] =
                    json!({"receivers": receivers, "processors": Vec::from_iter(processor), "exporters": exporters});
                name = format!("{}/{next}", pipeline.signal);
                receivers = onward;
            }
        }
        let steps = self.pipelines.iter().flat_map(|pipeline| &pipeline.steps).filter(|step| step.runs());
        let processors = steps.map(|step| (step.id.clone(), step.settings.as_str())).collect();
        let section = |all: &BTreeMap<String, &str>| {
            Vec::from_iter(all.iter().map(|(id, settings)| format!("{}: {settings}", Value::from(id.as_str()))))
                .join(", ")
        };
        let processors = section(&processors);
        let connectors = section(&connectors);
        let rest = root.to_string();
        format!("{{\"processors\": {{{processors}}}, \"connectors\": {{{connectors}}}, {}\n", &rest[1..])
    }
}
