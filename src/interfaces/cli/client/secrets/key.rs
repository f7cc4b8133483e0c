//! `ampora secrets key`: shows, exports and rotates the key that encrypts secrets.

use ampora_api_types::secrets::{
    EXPORT_SECRETS_KEY, ExportedKey, ROTATE_SECRETS_KEY, RotateKey, SHOW_SECRETS_KEY, SecretsKey,
};
use clap::Subcommand;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::cells::{cell, optional};
use crate::client::output::{Renderers, print_note};
use crate::client::text::card;

/// The subcommands of `ampora secrets key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Show which key is in use, and whether it has been exported
    Show,
    /// Print the key, which a restore needs and no backup contains
    #[command(after_help = "Example:\n  (umask 077; ampora secrets key export > secrets.key)")]
    Export,
    /// Switch to a new key: a random one, or the first line of `secrets.key_file`
    Rotate {
        /// Switch although the current key is lost; every secret must then be set again
        #[arg(long)]
        discard_values: bool,
    },
}

const STATE: Renderers<SecretsKey> = Renderers {
    text: |key, _| {
        let state = match key {
            SecretsKey { id: None, .. } => "the first secret creates it",
            SecretsKey { missing: true, .. } => "missing on this node",
            SecretsKey { managed: false, .. } => "read from secrets.key_file",
            SecretsKey { exported: true, .. } => "exported",
            SecretsKey { .. } => "not exported: run `ampora secrets key export`",
        };
        card(&[("key", optional(key.id.as_ref())), ("since", optional(key.since.as_ref())), ("state", cell(state))])
    },
    names: |key| key.id.iter().map(cell).collect(),
};

/// Prints a key file.
const EXPORTED: Renderers<ExportedKey> = Renderers {
    text: |ExportedKey { id, key }, _| format!("# Ampora secrets key {}\n{}\n", cell(id), cell(key)),
    names: |exported| vec![cell(&exported.key)],
};

pub(super) async fn run(context: &CommandContext, command: KeyCommand) -> Result<(), CliError> {
    let client = &context.client;
    match command {
        KeyCommand::Show => context.show(&client.call(SHOW_SECRETS_KEY.call()).await?, STATE),
        KeyCommand::Export => context.show(&client.call(EXPORT_SECRETS_KEY.call()).await?, EXPORTED),
        KeyCommand::Rotate { discard_values } => {
            let old = client.call(SHOW_SECRETS_KEY.call()).await?.body;
            context.show(&client.call(ROTATE_SECRETS_KEY.call().body(&RotateKey { discard_values })).await?, STATE)?;
            if let Some(id) = old.id.as_ref().map(cell) {
                let place = if old.managed && !old.exported {
                    "It was never exported, so save a new backup now."
                } else {
                    "Keep your copy of it, and do not overwrite that with the new key."
                };
                print_note(&format!("The backups made so far need the previous key {id}. {place}"));
            }
            Ok(())
        }
    }
}
