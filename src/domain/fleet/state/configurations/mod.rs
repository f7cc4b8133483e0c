//! Configurations: their versions, and the uploaded content of each version.

pub(crate) mod create_version;
pub(crate) mod delete_configuration;
pub(crate) mod note_version_read;
pub(crate) mod stage_body;
