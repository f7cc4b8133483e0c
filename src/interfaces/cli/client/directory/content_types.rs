//! The file `content-types.yaml`, which names the content types that do not follow from the extension of a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::layout::Layout;
use super::{invalid, read_yaml};
use crate::client::error::ClientError;

/// The name of the file, which is next to the folders `configurations` and `groups`.
pub(super) const FILE_NAME: &str = "content-types.yaml";

/// Content types by the path of the file, relative to the directory.
pub(super) type ContentTypes = BTreeMap<PathBuf, String>;

/// Reads the content types of a directory. An entry for a file that does not exist is an error, because the file may
/// have been renamed, and would then silently get another type.
pub(super) fn read(directory: &Path, layout: &Layout) -> Result<ContentTypes, ClientError> {
    let Some(path) = &layout.content_types else {
        return Ok(ContentTypes::new());
    };
    let types: ContentTypes = read_yaml(path, "the list of content types")?;
    let exists = |listed: &Path| layout.configuration_files().any(|file| relative(directory, file) == listed);
    match types.keys().find(|listed| layout.covers(&directory.join(listed)) && !exists(listed)) {
        Some(listed) => Err(invalid(path, format!("{} is not a file of a configuration", listed.display()))),
        None => Ok(types),
    }
}

/// Returns the path under which a file of the directory is listed.
pub(super) fn relative<'a>(directory: &Path, file: &'a Path) -> &'a Path {
    file.strip_prefix(directory).unwrap_or(file)
}
