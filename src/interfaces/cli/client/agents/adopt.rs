//! `ampora agents adopt`: creates a configuration from an agent's effective configuration.

use ampora_api_types::agents::{AdoptedFile, Adoption, SHOW_ADOPTION};
use ampora_api_types::configurations::{CreatedVersion, NewFile, NewVersion, PUT_CONFIGURATION};
use ampora_api_types::endpoint::Precondition;
use ampora_api_types::problem::Code;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::args::parse_name;
use crate::client::cells::cell;
use crate::client::configs::file_text;
use crate::client::error::ClientError;
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::{Renderers, print_note};
use crate::client::problem::Refusal;
use crate::client::text::escape_lines;

/// Arguments of `agents adopt`.
#[derive(Debug, clap::Args)]
pub struct AdoptArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// Name of the new configuration
    #[arg(value_parser = parse_name)]
    name: String,
    /// Only print the configuration
    #[arg(long)]
    dry_run: bool,
    /// Add a version if the configuration exists
    #[arg(long)]
    force: bool,
}

/// The view of a *draft*: the configuration that the node derives from the agent's report, before it is stored.
const DRAFT: Renderers<Adoption> = Renderers {
    text: |draft, _| match &draft.files[..] {
        [file] => escape_lines(&file.body),
        files => files.iter().map(|file| file_text(&file.name, &file.content_type, file.body.as_bytes())).collect(),
    },
    names: |draft| draft.files.iter().map(|file| cell(&file.name)).collect(),
};

const CREATED: Renderers<CreatedVersion> = Renderers {
    text: |created, _| {
        let version = version_text(created);
        format!(
            "adopted as {version}\n\
             review it with: ampora configs show {version}\n\
             assign it with: ampora groups put GROUP --config {version} --observe flow\n"
        )
    },
    names: |created| vec![version_text(created)],
};

fn version_text(CreatedVersion { version, .. }: &CreatedVersion) -> String {
    format!("{}@{}", cell(&version.name), version.version)
}

pub(super) async fn run(context: &CommandContext, args: AdoptArgs) -> Result<(), CliError> {
    let uid = args.agent.uid_of_connected(context).await?;
    let draft = context.client.call(SHOW_ADOPTION.at([&uid])).await?;
    print_notes(&draft.body);
    if args.dry_run {
        return context.show(&draft, DRAFT);
    }
    if !draft.body.gaps.is_empty() {
        return Err(CliError::Failed(
            "the agent's report is incomplete, so nothing was created\n\
             hint: set `reports_raw_config: true` in its opamp extension, or complete the output of --dry-run"
                .to_owned(),
        ));
    }
    let files = draft.body.files.into_iter().map(|AdoptedFile { body, content_type, name }| NewFile {
        name: name.to_string(),
        content_type: Some(content_type.to_string()),
        body: Some(body),
        body_base64: None,
    });
    let body = NewVersion {
        files: files.collect(),
        comment: format!("adopted from agent {uid}"),
        allow_empty: false,
        team: None,
    };
    let call = PUT_CONFIGURATION
        .at([&args.name])
        .at_resource_version((!args.force).then_some(Precondition::Absent))
        .body(&body);
    match context.client.call(call).await {
        Err(ClientError::Refused(Refusal { problem, .. })) if problem.is(Code::PreconditionFailed) => {
            Err(CliError::Failed(format!("the configuration {} exists: --force adds a version", args.name)))
        }
        response => context.show(&response?, CREATED),
    }
}

/// Prints what the draft lacks, its warnings, and the environment variables that replace its secrets.
fn print_notes(draft: &Adoption) {
    for (texts, prefix) in [(&draft.gaps, "missing"), (&draft.warnings, "warning")] {
        for text in texts {
            print_note(&format!("{prefix}: {}", cell(text)));
        }
    }
    if !draft.secrets.is_empty() {
        print_note("set these variables for the collectors before you assign it:");
    }
    for (variable, setting) in &draft.secrets {
        print_note(&format!("  {} for {}", cell(variable), cell(setting)));
    }
}
