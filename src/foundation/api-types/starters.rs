//! `/starters`: ready-made sources and destinations, from which a first configuration is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
    pub destinations: Vec<Starter>,
}

/// A source or a destination of data.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Starter {
    pub name: String,
    pub title: String,
    pub about: String,
    /// The signals that it yields or takes. A source without any adds to the data of the other sources.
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
        /// The name of a secret, and never its value.
        Secret = "secret",
        /// Addresses of the form `HOST:PORT`, separated by commas.
        Targets = "targets",
        /// An address that begins with `https://` or `http://`.
        Url = "url",
    }
}

/// The starter parts of a file, by name, with their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StarterChoice {
    pub sources: Vec<String>,
    pub destinations: Vec<String>,
    /// The value of each field, by `PART.FIELD`. It has at most 4096 bytes, and no `$`.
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
}
