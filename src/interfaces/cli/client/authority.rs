//! `ampora admin authority`: shows, rotates and imports the authority that signs the certificates of agents.

use std::path::PathBuf;

use ampora_api_types::authorities::{AuthorityList, CREATE_AUTHORITY, LIST_AUTHORITIES, NewAuthority};
use clap::Subcommand;

use super::cells::{age, cell, spaced, yes_no};
use super::output::Renderers;
use super::table::Table;
use super::text::escape_lines;
use super::{CommandContext, read_trimmed};
use crate::CliError;

/// The subcommands of `ampora admin authority`.
#[derive(Debug, Subcommand)]
pub enum AuthorityCommand {
    /// List the trusted authorities; the first one signs
    List,
    /// Print the certificates of all trusted authorities, in PEM
    Export,
    /// Switch to a new authority; existing certificates stay valid
    Rotate,
    /// Switch to an authority of your own, such as an intermediate one
    Import {
        /// Certificate of the authority, PEM
        #[arg(long, value_name = "FILE")]
        cert_file: PathBuf,
        /// Its private key, PEM; `-` for standard input
        #[arg(long, value_name = "FILE")]
        key_file: PathBuf,
    },
}

const LIST: Renderers<AuthorityList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NUMBER", |authority| authority.number)
            .column("STATE", |authority| spaced(&authority.state))
            .column("SUBJECT", |authority| &authority.subject)
            .column("CREATED", |authority| age(&authority.created_at, options.now))
            .column("EXPIRES", |authority| &authority.expires_at)
            .wide("IMPORTED", |authority| yes_no(authority.imported))
            .wide("SHA-256", |authority| &authority.fingerprint)
            .render("there is no authority yet: the first certificate of an agent creates it")
    },
    names: |list| list.items.iter().map(|authority| cell(authority.number)).collect(),
};

const CERTIFICATES: Renderers<AuthorityList> = Renderers {
    text: |list, _| list.items.iter().map(|authority| escape_lines(authority.certificate.trim_end()) + "\n").collect(),
    names: LIST.names,
};

pub(super) async fn run(context: &CommandContext, command: AuthorityCommand) -> Result<(), CliError> {
    let list = async |renderers| context.show(&context.client.call(LIST_AUTHORITIES.call()).await?, renderers);
    let body = match command {
        AuthorityCommand::List => return list(LIST).await,
        AuthorityCommand::Export => return list(CERTIFICATES).await,
        AuthorityCommand::Rotate => NewAuthority::default(),
        AuthorityCommand::Import { cert_file, key_file } => {
            NewAuthority { certificate: Some(read_trimmed(&cert_file)?), key: Some(read_trimmed(&key_file)?) }
        }
    };
    context.show(&context.client.call(CREATE_AUTHORITY.call().body(&body)).await?, LIST)
}
