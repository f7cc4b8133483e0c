//! `ampora cluster migrate`: upgrades the Postgres schema.
//!
//! Nodes normally do this themselves. The command is for setups in which the migration needs another database user, or
//! a connection that bypasses a connection pooler.

use ampora_base::config::{self, Sources};
use ampora_history::postgres::options;
use ampora_storage_history::postgres::Postgres;

use super::client::print_note;
use super::{CliError, print};

pub(super) fn migrate(sources: &Sources) -> Result<(), CliError> {
    let loaded = config::load_without_listeners(sources)?;
    for warning in &loaded.warnings {
        print_note(&format!("warning: {warning}"));
    }
    let Some(options) = options(&loaded.config.postgres) else {
        return Err(CliError::Usage("Postgres is not configured: set `postgres.url` or AMPORA_POSTGRES__URL"));
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::Runtime)?;
    let migration = runtime
        .block_on(async { Postgres::new(&options)?.migrate().await })
        .map_err(|error| CliError::Migrate(error.reason()))?;
    if migration.from == migration.to {
        print(&format!("the schema is at version {} already\n", migration.to))
    } else {
        let from = migration.from;
        let to = migration.to;
        print(&format!("migrated the schema from version {from} to {to}\n"))
    }
}
