//! `/collector-settings`: the settings of collector components, as checks and editors know them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;

endpoints! {
    /// Show the settings of collector components
    SHOW_COLLECTOR_SETTINGS = GET "/api/v1/collector-settings" query(NoQuery) -> SettingsTable;
}

/// The names, types and allowed values of the settings of common components.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SettingsTable {
    /// The type of a component's settings, by section, such as `receivers`, and by component, such as `otlp`.
    pub components: BTreeMap<String, BTreeMap<String, String>>,
    /// The release of the collector that the table describes.
    #[schema(example = "0.164")]
    pub release: String,
    /// The types, by their name. A name has no meaning outside this table.
    pub types: BTreeMap<String, SettingType>,
}

/// The values that a setting accepts, apart from null, which every setting accepts.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SettingType {
    pub kind: SettingKind,
    /// The type of the items of a list, or of the values of a map.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub of: Option<String>,
    /// The type of each setting of an object.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The allowed values of a string or scalar. Without them, every value is allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

named_enum! {
    /// The form of a setting's value.
    SettingKind {
        /// A value that is not checked.
        Any = "any",
        Boolean = "boolean",
        /// A text such as `1m30s`, or a number of nanoseconds.
        Duration = "duration",
        List = "list",
        /// A map with keys of the user's choice.
        Map = "map",
        Number = "number",
        /// A map with known keys.
        Object = "object",
        /// An object, or a string as its short form.
        ObjectOrString = "object_or_string",
        /// A single value of any type.
        Scalar = "scalar",
        String = "string",
    }
}
