//! Stores backups in a directory.
//!
//! The directory is never created, because its absence may mean that a volume is not mounted.

use std::path::Path;

use ampora_base::tasks::Tasks;
use anyhow::Context;
use tokio::fs::{self, File};

use super::{Destination, PreparedBackup};

/// The name suffix of a file that is still being written.
const PARTIAL_SUFFIX: &str = ".partial";

pub(super) struct Directory<'a>(pub(super) &'a Path);

impl Destination for Directory<'_> {
    async fn put(&self, name: &str, backup: PreparedBackup) -> anyhow::Result<()> {
        let partial_path = self.0.join(format!("{name}{PARTIAL_SUFFIX}"));
        let write = async {
            // Delete any partial file that a node left behind when it stopped during a backup.
            let (cluster_prefix, _) = name.rsplit_once('-').context("the name has no index")?;
            for other in self.list(cluster_prefix).await? {
                if other.ends_with(PARTIAL_SUFFIX) {
                    self.delete(&other).await?;
                }
            }
            let mut file = File::create_new(&partial_path).await?;
            tokio::io::copy(&mut File::from_std(backup.file), &mut file).await?;
            file.sync_all().await?;
            let from = partial_path.clone();
            let to = self.0.join(name);
            anyhow::Ok(Tasks::new().spawn_blocking(move || ampora_files::rename(&from, &to)).await??)
        };
        let result = write.await;
        if result.is_err() {
            drop(fs::remove_file(&partial_path).await);
        }
        result.with_context(|| format!("cannot write to {}", self.0.display()))
    }

    async fn list(&self, prefix: &str) -> anyhow::Result<Vec<String>> {
        let mut entries = fs::read_dir(self.0).await?;
        let mut names = Vec::new();
        while let Some(entry) = entries.next_entry().await? {
            let name = entry.file_name().into_string().ok();
            names.extend(name.filter(|name| name.starts_with(prefix)));
        }
        Ok(names)
    }

    async fn delete(&self, name: &str) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.0.join(name)).await?)
    }
}
