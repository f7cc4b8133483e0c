//! The storage directory, which is shared with the stock supervisor.
//!
//! The [`Record`] has a file of its own. The stock supervisor's files are kept current beside it, so that either
//! supervisor can replace the other at any time. The state of whichever supervisor wrote `persistent_state.yaml` last
//! takes precedence.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use ampora_proto::wire::{RemoteConfigStatus, RemoteConfigStatuses};
use anyhow::Context as _;
use bytes::Bytes;
use prost::Message;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::json;
use uuid::Uuid;
use yaml_serde::Value;

use crate::machine::{Record, RemoteConfig, has_package};

pub(crate) const RECORD: &str = "ampora_state.dat";
/// A second copy of the record, which only holds the space for the next one.
const SPARE_RECORD: &str = "ampora_state.spare";
/// Both files have room for a record of twice the present size, and this much more.
const RECORD_RESERVE_BYTES: usize = 256 << 10;
/// The description and the components that a collector has reported last.
pub(crate) const DESCRIPTION: &str = "ampora_description.dat";
pub(crate) const OWN_TELEMETRY: &str = "last_recv_own_telemetry_config.dat";
const STATE: &str = "persistent_state.yaml";
const LAST_RECEIVED: &str = "last_recv_remote_config.dat";
const LAST_WORKING: &str = "last_working_remote_config.dat";
/// The first line of [`STATE`], which shows that this supervisor wrote it last. The stock supervisor drops the line
/// when it accepts a configuration.
const MARK: &str = "# ampora-supervisor keeps more in ampora_state.dat.\n";

pub(crate) struct Storage {
    directory: PathBuf,
    pub(crate) uid: Uuid,
    record: Record,
    _lock: File,
}

impl Storage {
    /// Opens or creates the directory. `new_uid` is used only if the directory has no stored uid.
    pub(crate) fn open(directory: &Path, new_uid: Uuid) -> anyhow::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let lock = File::open(directory)?;
        lock.try_lock().context("another ampora-supervisor uses it")?;
        let text = match fs::read(directory.join(STATE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => MARK.into(),
            text => text.with_context(|| format!("cannot read {STATE}"))?,
        };
        let state: Value = yaml_serde::from_slice(&text).unwrap_or_default();
        let uid = state["instance_id"].as_str().and_then(|uid| uid.parse().ok());
        let mut storage = Self {
            directory: directory.to_owned(),
            uid: uid.unwrap_or(new_uid),
            record: Record::default(),
            _lock: lock,
        };
        let record = match storage.read(RECORD) {
            Some(own) if text.starts_with(MARK.as_bytes()) => own,
            _ => storage.import(&state["last_remote_config_status"]),
        };
        match storage.save(record) {
            // A full disk must not keep the collector from starting.
            Err(error) if uid.is_some() => tracing::error!("cannot write to the storage directory: {error}"),
            result => result?,
        }
        Ok(storage)
    }

    pub(crate) fn record(&self) -> &Record {
        &self.record
    }

    /// Returns the protobuf message in a file, or `None` if the file is missing or damaged.
    pub(crate) fn read<M: Message + Default>(&self, name: &str) -> Option<M> {
        let read = fs::read(self.directory.join(name)).and_then(|bytes| Ok(M::decode(&*bytes)?));
        if let Some(error) = read.as_ref().err().filter(|error| error.kind() != ErrorKind::NotFound) {
            tracing::warn!("cannot read {name}: {error}");
        }
        read.ok()
    }

    /// Writes a file that is not essential. A failure is only logged.
    pub(crate) fn write_optional(&self, name: &str, bytes: &[u8]) {
        if let Err(error) = self.write(name, bytes) {
            tracing::error!("cannot write {name}: {error}");
        }
    }

    /// Writes the collector's files to `effective.yaml`, for people to read. The file is not synced, because that would
    /// delay the collector's start.
    pub(crate) fn show_effective(&self, files: &[Bytes]) {
        let path = self.directory.join("effective.yaml");
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(&files.join(&b"\n---\n"[..]))) {
            tracing::warn!("cannot write effective.yaml: {error}");
        }
    }

    pub(crate) fn save(&mut self, record: Record) -> io::Result<()> {
        self.record = record;
        if self.read(RECORD).as_ref() != Some(&self.record) || !self.directory.join(SPARE_RECORD).try_exists()? {
            self.write_record()?;
        }
        self.write_stock_files()
    }

    /// Replaces the record atomically, also on a full disk: overwrites the spare file, and swaps the two.
    fn write_record(&self) -> io::Result<()> {
        let record = self.record.encode_to_vec();
        let path = self.directory.join(RECORD);
        let spare = self.directory.join(SPARE_RECORD);
        overwrite_with_reserve(&spare, &record)?;
        match renameat_with(CWD, &spare, CWD, &path, RenameFlags::EXCHANGE) {
            Ok(()) => ampora_files::sync_directory(&self.directory)?,
            // There is no record yet, or the file system cannot swap files.
            Err(_) => ampora_files::rename(&spare, &path)?,
        }
        overwrite_with_reserve(&spare, &record)
    }

    /// Writes the stock supervisor's files: the uid, and a configuration that it can run. A configuration that needs a
    /// package is left out, because the host's own collector may reject it.
    pub(crate) fn write_stock_files(&self) -> io::Result<()> {
        let Record { working, trial, status, last_without_package, .. } = &self.record;
        let working =
            working.as_ref().filter(|remote_config| !has_package(remote_config)).or(last_without_package.as_ref());
        let remote_config =
            working.or(trial.as_ref().filter(|remote_config| !has_package(remote_config))).cloned().unwrap_or_default();
        for name in [LAST_RECEIVED, LAST_WORKING] {
            if remote_config.config.is_some() && (name == LAST_RECEIVED || working.is_some()) {
                self.write(name, &remote_config.encode_to_vec())?;
            } else if self.directory.join(name).try_exists()? {
                fs::remove_file(self.directory.join(name))?;
            }
        }
        let applied = RemoteConfigStatus { status: RemoteConfigStatuses::Applied.into(), ..Default::default() };
        let status = if working.is_some() { Some(&applied) } else { status.as_ref() };
        let status = match status {
            Some(status) if !remote_config.config_hash.is_empty() => {
                let hash = hex::encode(&remote_config.config_hash);
                json!({"status": status.status, "last_remote_config_hash": hash, "error_message": status.error_message})
            }
            _ => serde_json::Value::Null,
        };
        self.write(STATE, format!("{MARK}instance_id: {}\nlast_remote_config_status: {status}\n", self.uid).as_bytes())
    }

    /// Makes a record from the stock supervisor's files. A configuration that it has not confirmed becomes a trial.
    fn import(&self, status: &Value) -> Record {
        let Some(mut remote_config) = self.read::<RemoteConfig>(LAST_RECEIVED) else { return Record::default() };
        remote_config.config.get_or_insert_default();
        let is_applied = status["status"] == RemoteConfigStatuses::Applied as i32
            && status["last_remote_config_hash"] == hex::encode(&remote_config.config_hash);
        let mut status =
            RemoteConfigStatus { last_remote_config_hash: remote_config.config_hash.clone(), ..Default::default() };
        status.set_status(if is_applied { RemoteConfigStatuses::Applied } else { RemoteConfigStatuses::Applying });
        let (working, trial) =
            if is_applied { (Some(remote_config), None) } else { (self.read(LAST_WORKING), Some(remote_config)) };
        Record { working, trial, status: Some(status), ..Record::default() }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.directory.join(name);
        if fs::read(&path).is_ok_and(|stored| stored == bytes) { Ok(()) } else { ampora_files::replace(&path, bytes) }
    }
}

/// A field that [`Record`] does not have, and therefore skips.
#[derive(Message)]
struct Padding {
    #[prost(bytes, tag = 2047)]
    zeros: Vec<u8>,
}

/// Writes an encoded record over the content of a file, and pads it. If the file cannot grow, it keeps its blocks.
fn overwrite_with_reserve(path: &Path, record: &[u8]) -> io::Result<()> {
    const PADDING_HEADER_BYTES_MAX: usize = 8;
    const BLOCK_BYTES_MIN: usize = 512;
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let allocated = usize::try_from(file.metadata()?.len()).unwrap_or_default().next_multiple_of(BLOCK_BYTES_MIN);
    let write = |size: usize| {
        let zeros = vec![0; size.saturating_sub(record.len() + PADDING_HEADER_BYTES_MAX)];
        let padded = [record, &Padding { zeros }.encode_to_vec()].concat();
        file.write_all_at(&padded, 0)?;
        file.set_len(padded.len() as u64)?;
        file.sync_all()
    };
    let wanted = 2 * record.len() + RECORD_RESERVE_BYTES;
    write(wanted).or_else(|_| write(allocated.min(wanted)))
}
