//! The files of the repository, read once. Build output and the data of version control are left out.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Deepest directory that is read.
const DEPTH_MAX: usize = 12;

/// A file.
#[derive(Debug, Clone)]
pub(crate) struct File {
    /// The path from the root, with `/` as separator.
    pub(crate) path: String,
    pub(crate) bytes: u64,
    /// The content, if it is text.
    pub(crate) text: Option<String>,
}

/// All files, sorted by path.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tree {
    pub(crate) files: Vec<File>,
}

impl Tree {
    pub(crate) fn read() -> Self {
        let mut tree = Self::default();
        tree.add(&root(), &root(), 0);
        tree.files.sort_by(|a, b| a.path.cmp(&b.path));
        assert!(tree.files.len() > 10, "the repository was not found");
        tree
    }

    /// Creates a tree from paths and texts, for the tests of the checks.
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        let file = |(path, text): &(&str, &str)| File {
            path: (*path).to_owned(),
            bytes: text.len() as u64,
            text: Some((*text).to_owned()),
        };
        Self { files: files.iter().map(file).collect() }
    }

    fn add(&mut self, root: &Path, directory: &Path, depth: usize) {
        assert!(depth < DEPTH_MAX, "{} is too deep", directory.display());
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let kind = fs::symlink_metadata(&path).unwrap();
            if kind.is_dir() {
                if !is_skipped(&path) {
                    self.add(root, &path, depth + 1);
                }
            } else if kind.is_file() && path.file_name().is_some_and(|name| name != ".git") {
                let name = path.strip_prefix(root).unwrap();
                self.files.push(File {
                    path: name.to_string_lossy().replace('\\', "/"),
                    bytes: kind.len(),
                    text: fs::read_to_string(&path).ok(),
                });
            }
        }
    }

    /// Returns the text files whose path `wanted` accepts.
    pub(crate) fn texts<'a>(&'a self, wanted: impl Fn(&str) -> bool + 'a) -> impl Iterator<Item = (&'a str, &'a str)> {
        let path_and_text = |file: &'a File| Some((file.path.as_str(), file.text.as_deref()?));
        self.files.iter().filter(move |file| wanted(&file.path)).filter_map(path_and_text)
    }

    pub(crate) fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts(|path| path.ends_with(".rs"))
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        let dir_prefix = format!("{path}/");
        self.files.iter().any(|file| file.path == path || file.path.starts_with(&dir_prefix))
    }
}

pub(crate) fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn is_skipped(directory: &Path) -> bool {
    let name = directory.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    name.starts_with("target") || [".git", "ampora-data", "dist", "node_modules"].contains(&&*name)
}
