//! Backups: records snapshots and scheduled backups, and restores a fleet from a backup.

pub(crate) mod note_backup;
pub(crate) mod note_snapshot;
pub(super) mod restore;
