//! The queries that many endpoints share.

use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// The default number of items on a page.
pub const LIMIT_DEFAULT: usize = 100;
/// The largest number of items on a page.
pub const LIMIT_MAX: usize = 1000;

/// The query of a list without filters.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The query of an endpoint that rejects every parameter.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}
