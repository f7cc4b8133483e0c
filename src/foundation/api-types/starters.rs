//! `/starters`: ready-made sources, processors and destinations, from which a first configuration or a part is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::data_gate::ExpectedDrop;
use crate::flow::Signal;
use crate::paging::NoQuery;

endpoints! {
    /// Show the starter parts
    SHOW_STARTERS = GET "/api/v1/starters" query(NoQuery) -> Starters;
    /// Write a collector's file from starter parts
    COMBINE_STARTERS = POST "/api/v1/starters/combine" body(StarterChoice) -> StarterFile;
}

/// All starter parts.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Starters {
    pub sources: Vec<Starter>,
    pub processors: Vec<Starter>,
    pub destinations: Vec<Starter>,
}

/// A source, a processor or a destination of data.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Starter {
    pub name: String,
    pub title: String,
    pub about: String,
    /// The signals that it yields, processes or takes. A source without any adds to the data of the other sources.
    pub signals: Vec<Signal>,
    pub fields: Vec<StarterField>,
}

/// A value that a starter part takes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StarterField {
    pub name: String,
    pub title: String,
    pub about: String,
    pub example: String,
    pub kind: StarterFieldKind,
    pub required: bool,
}

named_enum! {
    /// The form of a value.
    StarterFieldKind {
        /// `HOST:PORT`, or `http://HOST:PORT` for a connection without TLS.
        Address = "address",
        /// The name of an HTTP header.
        Header = "header",
        /// The path of a file on the collector's host.
        Path = "path",
        /// Patterns of files, separated by commas.
        Paths = "paths",
        /// A regular expression, without `${` or `$$`.
        Pattern = "pattern",
        /// A whole number from 1 to 99.
        Percent = "percent",
        /// The name of a secret, and never its value.
        Secret = "secret",
        /// `debug`, `info`, `warn` or `error`.
        Severity = "severity",
        /// Addresses of the form `HOST:PORT`, separated by commas.
        Targets = "targets",
        /// One line of text.
        Text = "text",
        /// An address that begins with `https://` or `http://`.
        Url = "url",
    }
}

/// The starter parts of a file, by name, with their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StarterChoice {
    #[serde(default)]
    pub sources: Vec<String>,
    #[serde(default)]
    pub processors: Vec<String>,
    #[serde(default)]
    pub destinations: Vec<String>,
    /// In place of sources and destinations: writes a part that adds the processors to the pipelines of this group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The value of each field, by `PART.FIELD`. It has at most 4096 bytes, and no `$` unless it is a pattern.
    #[serde(default)]
    pub values: BTreeMap<String, String>,
}

/// A collector's file, which has not been stored.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StarterFile {
    /// The YAML.
    pub body: String,
    /// The secrets to which the file refers, each with the `hosts` to store it with.
    pub secrets: BTreeMap<String, Vec<Arc<str>>>,
    /// Whether it masks values. Its rollout should then be `one_way`, because going back would send them again.
    pub one_way: bool,
    /// The signals of which it drops a share. Its rollout should declare that as its `expected_drop`.
    pub drops: Vec<Signal>,
    /// The shares that follow from the values alone. Those of filters need a replay.
    pub expected_drop: ExpectedDrop,
    /// The limits of a part, each in one sentence.
    pub notes: Vec<String>,
}
