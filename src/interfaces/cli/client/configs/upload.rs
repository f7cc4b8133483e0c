//! Reads the files given to `ampora configs put` and builds the request body from them.

use std::io::Read;
use std::path::{Path, PathBuf};

use ampora_api_types::configurations::{NewFile, NewVersion};
use ampora_proto::config::UNNAMED_FILE;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::client::error::ClientError;
use crate::client::input;

/// Maximum number of bytes read from a file. This is more than the node accepts, so a file that is only slightly too
/// large gets the node's error message.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The body of a request that creates a version.
#[derive(Debug)]
pub(super) enum Content {
    /// The unmodified bytes of one unnamed YAML file.
    Yaml(Bytes),
    Files(NewVersion),
}

/// Builds the request body that creates a version from `files`. `given_type` is the content type of all of them.
pub(super) fn content(
    files: &[PathBuf],
    file_names: &[String],
    given_type: Option<&str>,
) -> Result<Content, ClientError> {
    let usage_error = |text: &str| Err(ClientError::Usage(text.to_owned()));
    let entries = match (files, file_names) {
        ([file], []) => {
            let bytes = read(file)?;
            if given_type.unwrap_or_else(|| content_type(UNNAMED_FILE, file, &bytes)) == "text/yaml" {
                return Ok(Content::Yaml(Bytes::from(bytes)));
            }
            vec![new_file(UNNAMED_FILE, file, &bytes, given_type)]
        }
        (files, []) => {
            let mut entries = Vec::new();
            for file in files {
                let name = file.file_name().and_then(|name| name.to_str());
                let Some(name) = name.filter(|name| *name != "-") else {
                    return usage_error("several files need names: put standard input alone, with --as");
                };
                entries.push(new_file(name, file, &read(file)?, given_type));
            }
            entries
        }
        (files, names) if files.len() == names.len() => {
            let entries =
                files.iter().zip(names).map(|(file, name)| Ok(new_file(name, file, &read(file)?, given_type)));
            entries.collect::<Result<_, ClientError>>()?
        }
        (_, _) => return usage_error("give --as once for each file, or not at all"),
    };
    Ok(Content::Files(NewVersion { files: entries, ..NewVersion::default() }))
}

/// Describes a file as the REST API expects it. Content that is not UTF-8 is encoded as base64. Without
/// `given_type`, the content type follows from the extension.
pub(in crate::client) fn new_file(name: &str, path: &Path, bytes: &[u8], given_type: Option<&str>) -> NewFile {
    let body = std::str::from_utf8(bytes).ok().map(str::to_owned);
    let body_base64 = body.is_none().then(|| STANDARD.encode(bytes));
    let content_type = Some(given_type.unwrap_or_else(|| content_type(name, path, bytes)).to_owned());
    NewFile { name: name.to_owned(), content_type, body, body_base64 }
}

/// Derives the content type from the extension of `name`, or from that of `path` if `name` has no extension.
pub(in crate::client) fn content_type(name: &str, path: &Path, bytes: &[u8]) -> &'static str {
    let path = path.to_string_lossy();
    let name = if name.contains('.') { name } else { &path };
    // A YAML file is not necessarily UTF-8: it may have been saved as UTF-16.
    ampora_collector::content_type(name, std::str::from_utf8(bytes).is_ok())
}

/// Reads a file, or standard input for `-`.
pub(in crate::client) fn read(path: &Path) -> Result<Vec<u8>, ClientError> {
    let read_error = input::read_error(path);
    let mut bytes = Vec::new();
    input::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(&read_error)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let message = format!("it has more than {FILE_BYTES_MAX} bytes");
        return Err(read_error(std::io::Error::new(std::io::ErrorKind::FileTooLarge, message)));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn file_that_is_too_large_is_not_read_to_its_end() {
        let error = read(Path::new("/dev/zero")).expect_err("the file should exceed the limit");
        assert!(matches!(&error, ClientError::File { source, .. } if source.to_string().contains("more than")));
        let error = read(Path::new("/nowhere")).unwrap_err();
        assert!(matches!(&error, ClientError::File { source, .. } if source.kind() == std::io::ErrorKind::NotFound));
    }

    #[test]
    fn files_have_names_and_content_types() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: &[u8]| {
            let path = folder.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            path
        };
        let (yaml, json_file) = (write("a.yaml", b"a: 1"), write("sdk.json", b"{}"));
        let uploaded_files = |files: &[&PathBuf], names: &[&str]| {
            let files: Vec<PathBuf> = files.iter().map(|file| (*file).clone()).collect();
            match content(&files, &names.iter().map(ToString::to_string).collect::<Vec<_>>(), None) {
                Ok(Content::Files(version)) => json!(version.files),
                other => panic!("{other:?}"),
            }
        };
        assert!(matches!(content(std::slice::from_ref(&yaml), &[], None), Ok(Content::Yaml(bytes)) if bytes == "a: 1"));
        let json = "application/json";
        assert_eq!(uploaded_files(&[&json_file], &[]), json!([{"name": "", "content_type": json, "body": "{}"}]));
        assert_eq!(
            uploaded_files(&[&json_file], &["telemetry"]),
            json!([{"name": "telemetry", "content_type": json, "body": "{}"}])
        );
        assert_eq!(
            uploaded_files(&[&yaml, &json_file], &[]),
            json!([
                {"name": "a.yaml", "content_type": "text/yaml", "body": "a: 1"},
                {"name": "sdk.json", "content_type": json, "body": "{}"},
            ])
        );
        assert_eq!(uploaded_files(&[&yaml, &json_file], &["prod/a", "prod/b"])[1]["name"], "prod/b");
        let binary = write("x.bin", b"\xff");
        assert_eq!(
            uploaded_files(&[&binary], &[]),
            json!([{"name": "", "content_type": "application/octet-stream", "body_base64": "/w=="}])
        );
        let both = [yaml, PathBuf::from("-")];
        for names in [&[][..], &["x".to_owned()]] {
            assert!(matches!(content(&both, names, None), Err(ClientError::Usage(_))));
        }
    }
}
