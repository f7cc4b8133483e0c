//! Proposes parts that would save many of the bytes which a run delivers, or mask its sensitive values.
//! No part is meant to drop an error.
//!
//! A part adds one processor to the end of the pipelines that deliver, so the proposals come from the delivered records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::replays::{Replay, ReplayFindingKind, Saving, SavingKind};
use ampora_api_types::samples::SensitiveKind;
use ampora_collector::starters::{self, Placement};
use ampora_flow::Signal;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::record::{Fields, LEVELS, text};
use crate::severity::no_error_condition;
use crate::{Record, Run, matching, sensitive, signal_name};

/// The most proposals. Each costs a replay.
const PROPOSALS_MAX: usize = 6;

/// The most proposals of one kind.
const PER_KIND_MAX: usize = 2;

/// The least share of the bytes that a proposal must save, in percent.
const PERCENT_MIN: u64 = 2;

/// The number of the lowest levels that a part may drop: up to `Info`.
const DROPPED_LEVELS: usize = 3;

/// The attributes that name the route of a request.
const ROUTE_KEYS: [&str; 3] = ["http.route", "url.path", "http.target"];

/// The shortest and the longest beginning of a message that a part names.
const MESSAGE_CHARS: std::ops::RangeInclusive<usize> = 12..=60;

/// A part that has yet to be replayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    kind: SavingKind,
    /// A name for the part.
    pub name: String,
    title: String,
    /// The part as YAML.
    pub part: String,
}

/// The data that a proposal drops.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    /// The logs of a service up to a level.
    Level(String, usize),
    /// The records with this value of a route's attribute.
    Route(&'static str, String),
    /// The logs of a service that begin with this text, or the spans or metrics with this name.
    Message { service: String, text: String },
    /// A field, such as `attributes.log.file.path`.
    Attribute(String),
}

/// Returns the proposals, the largest saving first and the masks last.
pub fn propose(run: &Run, placement: &Placement) -> Vec<Proposal> {
    // A saving drops nothing in a pipeline that the sample says nothing about.
    let mut sampled = placement.clone();
    let used = run.used_pipelines();
    sampled.pipelines.retain(|id| used.iter().any(|index| run.plan.pipelines[*index].id == *id));
    let mut saved = BTreeMap::<_, u64>::new();
    let mut total = 0;
    for record in run.exits().into_values().flat_map(|(_, records)| records) {
        total += record.bytes;
        for (target, bytes) in targets(record, &record.fields()) {
            *saved.entry((target, record.signal())).or_default() += bytes;
        }
    }
    let mut ranked: Vec<_> = saved.into_iter().filter(|(_, bytes)| 100 * bytes >= PERCENT_MIN * total).collect();
    ranked.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let mut proposals = Vec::<Proposal>::new();
    let mut sizes = BTreeSet::new();
    for ((target, signal), bytes) in ranked.into_iter().filter(|((target, _), _)| target.is_harmless()) {
        let Some(proposal) = target.proposal(&sampled, signal) else { continue };
        let is_new = proposals.iter().all(|other| other.name != proposal.name);
        // Two targets that save exactly the same bytes almost certainly match the same records.
        if is_new
            && proposals.iter().filter(|other| other.kind == proposal.kind).count() < PER_KIND_MAX
            && sizes.insert(bytes)
        {
            proposals.push(proposal);
        }
    }
    proposals.truncate(PROPOSALS_MAX);
    let found = sensitive::count(run.exits().into_values().flat_map(|(_, records)| records));
    proposals.extend(found.iter().filter_map(|found| mask(&found.kind, placement)));
    proposals
}

/// Returns the name of the starter processor that masks a kind of value.
pub fn mask_name(kind: &SensitiveKind) -> Option<&'static str> {
    match kind {
        SensitiveKind::EmailAddress => Some("mask-email-addresses"),
        SensitiveKind::CardNumber => Some("mask-card-numbers"),
        SensitiveKind::Secret => Some("mask-tokens"),
        SensitiveKind::Other(_) => None,
    }
}

fn mask(kind: &SensitiveKind, placement: &Placement) -> Option<Proposal> {
    let starter = starters::all().processors.into_iter().find(|starter| Some(&*starter.name) == mask_name(kind))?;
    let part = starters::part(std::slice::from_ref(&starter.name), &BTreeMap::new(), placement).ok()?.body;
    Some(Proposal { kind: SavingKind::Mask, name: starter.name, title: starter.title, part })
}

/// Returns the targets to which a record belongs, each with the bytes that it would save.
fn targets(record: &Record, fields: &Fields) -> Vec<(Target, u64)> {
    // Metrics are left out, because points that lose an attribute may collide. So are the attributes of resources,
    // which are sent only once for each batch.
    let attributes =
        fields.iter().filter(|(name, _)| name.starts_with("attributes.") && record.signal() != Signal::Metrics);
    let mut found: Vec<_> = attributes
        .map(|(name, value)| (Target::Attribute(name.clone()), (name.len() + text(value).len()) as u64))
        .collect();
    if record.is_error() {
        return found;
    }
    let service = record.service().to_owned();
    let text_of = |name: &str| fields.get(name).and_then(Value::as_str);
    let level =
        record.level().filter(|level| *level < DROPPED_LEVELS).map(|level| Target::Level(service.clone(), level));
    let route =
        ROUTE_KEYS.into_iter().find_map(|key| Some(Target::Route(key, text_of(&format!("attributes.{key}"))?.into())));
    let beginning = text_of("body")
        .map(|body| body.chars().take_while(|letter| !letter.is_ascii_digit()).take(*MESSAGE_CHARS.end()));
    let beginning = beginning.map(String::from_iter).filter(|text| MESSAGE_CHARS.contains(&text.chars().count()));
    let message =
        beginning.or_else(|| text_of("name").map(str::to_owned)).map(|text| Target::Message { service, text });
    let route = if record.signal() == Signal::Metrics { None } else { route };
    found.extend([level, route, message].into_iter().flatten().map(|target| (target, record.bytes)));
    found
}

/// The texts of the part that drops a [`Target`].
struct Wording {
    /// The words of the part's name.
    words: String,
    title: String,
    /// The condition or statement in OTTL.
    ottl: String,
}

impl Target {
    fn kind(&self) -> SavingKind {
        match self {
            Self::Level(..) => SavingKind::Level,
            Self::Route(..) => SavingKind::Route,
            Self::Message { .. } => SavingKind::Message,
            Self::Attribute(_) => SavingKind::Attribute,
        }
    }

    /// Returns `false` if a part would hold a sensitive text, or one that a collector would read as a reference.
    fn is_harmless(&self) -> bool {
        let texts = match self {
            Self::Level(text, _) | Self::Route(_, text) | Self::Attribute(text) => [text, text],
            Self::Message { service, text } => [service, text],
        };
        let is_plain = |text: &str| {
            text.len() <= 200 && !text.contains(|letter: char| letter == '$' || letter == '@' || letter.is_control())
        };
        texts.into_iter().all(|text| is_plain(text) && sensitive::kinds(sensitive::NO_KEY, text).next().is_none())
    }

    fn describe(&self, signal: Signal) -> Wording {
        let quoted = |text: &str| Value::from(text).to_string();
        let (records, no_error) = match signal {
            Signal::Traces => ("spans", " and status.code != STATUS_CODE_ERROR".to_owned()),
            Signal::Metrics => ("metric", String::new()),
            Signal::Logs => ("logs", format!(" and {}", no_error_condition())),
        };
        let describe_service = |service: &str| match service {
            "" => (" without a service".to_owned(), r#"resource.attributes["service.name"] == nil"#.to_owned()),
            name => (format!(" of {name}"), format!(r#"resource.attributes["service.name"] == {}"#, quoted(name))),
        };
        match self {
            Self::Level(service, level) => {
                let (whose, from) = describe_service(service);
                let [name, next] = [*level, level + 1].map(|index| LEVELS[index].to_uppercase());
                let condition = format!(
                    "{from} and severity_number >= SEVERITY_NUMBER_{name} and severity_number < SEVERITY_NUMBER_{next}"
                );
                Wording {
                    words: format!("{name} {service}"),
                    title: format!("Drop the {} logs{whose}", name.to_lowercase()),
                    ottl: condition,
                }
            }
            Self::Route(key, route) => {
                let condition = format!("attributes[{}] == {}{no_error}", quoted(key), quoted(route));
                Wording {
                    words: format!("route {route}"),
                    title: format!("Drop the {records} of the route {route}"),
                    ottl: condition,
                }
            }
            Self::Message { service, text } if signal == Signal::Logs => {
                let (whose, from) = describe_service(service);
                let pattern = quoted(&format!("^{}", escape(text)));
                let title = format!("Drop the logs{whose} that begin with {}", quoted(text.trim_end()));
                Wording {
                    words: format!("{service} {text}"),
                    title,
                    ottl: format!("{from} and IsMatch(body, {pattern}){no_error}"),
                }
            }
            Self::Message { service, text: name } => {
                let (whose, from) = describe_service(service);
                Wording {
                    words: format!("{service} {name}"),
                    title: format!("Drop the {records} {}{whose}", quoted(name)),
                    ottl: format!("{from} and name == {}{no_error}", quoted(name)),
                }
            }
            Self::Attribute(field) => {
                let key = field.strip_prefix("attributes.").unwrap_or(field);
                Wording {
                    words: key.to_owned(),
                    title: format!("Drop the attribute {key}"),
                    ottl: format!("delete_key(attributes, {})", quoted(key)),
                }
            }
        }
    }

    fn proposal(&self, placement: &Placement, signal: Signal) -> Option<Proposal> {
        let Wording { words, title, ottl } = self.describe(signal);
        let words = words.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let mut name = ["drop"].into_iter().chain(words.take(4)).collect::<Vec<_>>().join("-").to_lowercase();
        name.truncate(60);
        let (item, singular, context) = match signal {
            Signal::Traces => ("span", "trace", "span"),
            Signal::Metrics => ("metric", "metric", "metric"),
            Signal::Logs => ("log_record", "log", "log"),
        };
        let line = format!("- '{}'", ottl.replace('\'', "''"));
        let (id, settings) = if self.kind() == SavingKind::Attribute {
            let settings =
                format!("{singular}_statements:\n      - context: {context}\n        statements:\n          {line}");
            (placement.free_id("transform", &name), settings)
        } else {
            (placement.free_id("filter", &name), format!("{signal}:\n      {item}:\n        {line}"))
        };
        let service = placement.service_section(&[(id.clone(), &[signal_name(signal)])])?;
        let part = format!("processors:\n  {id}:\n    error_mode: ignore\n    {settings}\n{service}");
        Some(Proposal { kind: self.kind(), name, title, part })
    }
}

/// Escapes a text for a regular expression of Go.
fn escape(text: &str) -> String {
    text.chars()
        .flat_map(|letter| r"\.+*?()|[]{}^".contains(letter).then_some('\\').into_iter().chain([letter]))
        .collect()
}

impl Proposal {
    /// Returns the saving that `replay` has measured for the part, or `None` if the part has no effect or breaks traces.
    pub fn confirmed(self, replay: Replay) -> Option<Saving> {
        if replay.findings.iter().any(|finding| finding.kind == ReplayFindingKind::BrokenTraces && !finding.known) {
            return None;
        }
        let Self { kind, name, title, part } = self;
        let counts = matching::sum(replay.exporters.iter().map(|exporter| exporter.counts));
        let errors_dropped = replay.exporters.iter().map(|exporter| exporter.errors_dropped).sum();
        let possible_errors_dropped = replay.exporters.iter().map(|exporter| exporter.possible_errors_dropped).sum();
        let has_effect =
            if kind == SavingKind::Mask { counts.changed > 0 } else { counts.bytes_after < counts.bytes_before };
        has_effect.then(|| Saving {
            kind,
            name,
            title,
            part,
            summary: replay.summary,
            coverage: replay.unknowns.coverage(),
            counts,
            errors_dropped,
            possible_errors_dropped,
            expected_drop: replay.expected_drop,
        })
    }
}
