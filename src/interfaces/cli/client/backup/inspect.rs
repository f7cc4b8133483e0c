//! `ampora cluster backup inspect`: verifies and summarizes a backup file.

use std::io::BufReader;

use ampora_base::clock::SystemClock;
use ampora_storage::backup::Reader;
use ampora_time::Clock;

use super::{BACKUP_VIEW, Backup, BackupFileArgs};
use crate::CliError;
use crate::client::error::ClientError;
use crate::client::input;
use crate::client::output::Output;

pub(super) fn run(args: &BackupFileArgs, output: Output) -> Result<(), CliError> {
    let path = &args.file;
    let file = input::open(path)?;
    let backup_error = |error| ClientError::backup("use", path, error);
    let reader = Reader::open(BufReader::new(file)).map_err(backup_error)?;
    let header = reader.header().clone();
    let summary = reader.summary().map_err(backup_error)?;
    output.show(&Backup::new(path, &header, &summary).into(), BACKUP_VIEW, SystemClock.wall_time())
}
