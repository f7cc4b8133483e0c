//! Backups: records requested and scheduled backups, and restores a fleet from a backup.

pub(crate) mod note_access;
pub(crate) mod note_backup;
pub(super) mod restore;
