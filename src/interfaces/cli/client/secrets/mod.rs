//! `ampora secrets`: stores values that agents get and nobody reads back.

mod key;

use std::collections::BTreeMap;
use std::fs;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_api_types::changes::Effect;
use ampora_api_types::secrets::{
    ChangedSecrets, DELETE_SECRET, LIST_SECRETS, PUT_SECRET, PUT_SECRETS, PutSecret, PutSecrets, SHOW_SECRET, Secret,
    SecretList, SecretQuery, SecretUser,
};
use ampora_collector::secrets::flaw_of_value;
use clap::Subcommand;

use self::key::KeyCommand;
use super::args::{LimitArgs, parse_name};
use super::cells::{age, cell, joined};
use super::change::{EffectArgs, OverrideArgs};
use super::effect::{self, DRY_RUN_NOTICE, Run};
use super::error::ClientError;
use super::output::Renderers;
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::{RenderOptions, card};
use super::{CommandContext, input};
use crate::CliError;

/// The maximum number of bytes read for a value. The node has a lower limit, and states it in its error.
const INPUT_BYTES_MAX: u64 = 1024 * 1024;

/// The subcommands of `ampora secrets`.
#[derive(Debug, Subcommand)]
pub enum SecretsCommand {
    /// List secrets and the groups that use them
    List(LimitArgs),
    /// Show a secret, without its value
    Show {
        /// Secret
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        team: TeamArgs,
    },
    /// Store a value from standard input or a file, and roll it out to the groups that use it
    #[command(after_help = "\
A configuration refers to the value as ${ampora:secret.NAME}. The line break after a single line is dropped.

Examples:
  printenv API_KEY | ampora secrets put vendor-key --host otlp.example.com
  ampora secrets put vendor-key -f new-key.txt --revoke-old --skip-plan 'the key has leaked'
  ampora secrets put --from tls/")]
    Put(Box<PutArgs>),
    /// Delete a secret that no group uses
    Delete {
        /// Secret
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        team: TeamArgs,
    },
    /// Show, export and rotate the key that encrypts secrets
    #[command(subcommand)]
    Key(KeyCommand),
}

/// Arguments of `secrets put`.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the secret
    #[arg(value_parser = parse_name, required_unless_present = "from")]
    name: Option<String>,
    /// Store each file of a directory as the secret of its name, all in one change
    #[arg(long, value_name = "DIR", conflicts_with_all = ["name", "file", "keep_value"])]
    from: Option<PathBuf>,
    /// File with the value; - is standard input
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    file: PathBuf,
    /// Read no value; only remove hosts or revoke earlier values
    #[arg(long, conflicts_with = "file")]
    keep_value: bool,
    /// Allow the secret only in components that connect to these hosts, with verified TLS [default: unchanged]
    #[arg(long = "host", value_name = "HOST[:PORT]", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Allow every host again
    #[arg(long, conflicts_with = "hosts")]
    any_host: bool,
    /// Never offer an earlier value again, not even in a rollback
    #[arg(long)]
    revoke_old: bool,
    #[command(flatten)]
    team: TeamArgs,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
}

const LIST: Renderers<SecretList> =
    Renderers { text: |list, options| table(&list.items, options), names: |list| names(&list.items) };

const SEVERAL: Renderers<ChangedSecrets> = Renderers {
    text: |changed, options| table(&changed.items, options) + &effect_text(Some(&changed.effect), changed.dry_run),
    names: |changed| names(&changed.items),
};

const DETAILS: Renderers<Secret> = Renderers { text: secret_text, names: |secret| vec![cell(&secret.name)] };

pub(super) async fn run(context: &CommandContext, command: SecretsCommand) -> Result<(), CliError> {
    match command {
        SecretsCommand::List(limit) => context.list(LIST_SECRETS.call(), limit.limit, LIST).await,
        SecretsCommand::Show { name, team } => {
            let call = SHOW_SECRET.at([&name]).query(&SecretQuery { team: team.team });
            context.show(&context.client.call(call).await?, DETAILS)
        }
        SecretsCommand::Put(args) => put(context, *args).await,
        SecretsCommand::Delete { name, team } => {
            context.delete(DELETE_SECRET.at([&name]).query(&SecretQuery { team: team.team }).request, &name).await
        }
        SecretsCommand::Key(command) => key::run(context, command).await,
    }
}

async fn put(context: &CommandContext, args: PutArgs) -> Result<(), CliError> {
    let hosts = (args.any_host || !args.hosts.is_empty()).then(|| args.hosts.into_iter().map(Arc::from).collect());
    let common = PutSecret { value: None, hosts, revoke_old: args.revoke_old, team: args.team.team };
    let query = args.overrides.query(&args.effect);
    if let Some(directory) = &args.from {
        let mut secrets = BTreeMap::new();
        for (name, path) in list_directory(directory)? {
            let value = Some(read_file(&name, &path)?);
            secrets.insert(name, PutSecret { value, ..common.clone() });
        }
        let call = PUT_SECRETS.call().query(&query).body(&PutSecrets { secrets });
        return context.show(&context.client.call(call).await?, SEVERAL);
    }
    let value = (!args.keep_value).then(|| read_value(&args.file)).transpose()?;
    let call = PUT_SECRET.at([&args.name.unwrap_or_default()]).query(&query).body(&PutSecret { value, ..common });
    context.show(&context.client.call(call).await?, DETAILS)
}

/// Lists a directory of secrets by name. Hidden entries are left out, such as those of a Kubernetes volume.
pub(super) fn list_directory(directory: &Path) -> Result<BTreeMap<String, PathBuf>, CliError> {
    let mut paths = BTreeMap::new();
    for entry in fs::read_dir(directory).map_err(input::read_error(directory))? {
        let entry = entry.map_err(input::read_error(directory))?;
        paths.insert(entry.file_name().to_string_lossy().into_owned(), entry.path());
    }
    paths.retain(|name, _| !name.starts_with('.'));
    if paths.is_empty() {
        return Err(ClientError::Usage(format!("{} has no files", directory.display())).into());
    }
    Ok(paths)
}

/// Reads the value of the secret `name` from a file in a directory of secrets.
pub(super) fn read_file(name: &str, path: &Path) -> Result<String, CliError> {
    let refusal = |reason: String| ClientError::Usage(format!("{} cannot be a secret ({reason})", path.display()));
    if !path.is_file() {
        return Err(refusal("it is not a regular file".to_owned()).into());
    }
    parse_name(name).map_err(refusal)?;
    let value = read_value(path)?;
    flaw_of_value(&value).map_or(Ok(value), |flaw| Err(refusal(flaw).into()))
}

/// Reads a value that must not appear on a terminal or in a command line.
pub(super) fn read_value(path: &Path) -> Result<String, CliError> {
    let file = input::open(path)?;
    let mut text = String::new();
    if file.is_terminal() {
        return Err(CliError::Usage("a terminal would show the value: pipe it in, or name a file"));
    }
    file.take(INPUT_BYTES_MAX).read_to_string(&mut text).map_err(input::read_error(path))?;
    Ok(without_line_end(&text).to_owned())
}

/// Drops the line break that editors and `echo` add to a single line. Longer texts, such as PEM, keep theirs.
fn without_line_end(text: &str) -> &str {
    let line = text.strip_suffix("\r\n").or_else(|| text.strip_suffix('\n'));
    line.filter(|line| !line.contains('\n')).unwrap_or(text)
}

fn secret_text(secret: &Secret, options: &RenderOptions) -> String {
    let mut lines = vec![("name", cell(&secret.name))];
    lines.extend(teams::line(secret.team.as_ref()));
    lines.extend([
        ("version", version_text(secret)),
        ("hosts", hosts_text(secret)),
        ("used by", users_text(secret)),
        ("changed", format!("{} by {}", age(&secret.updated_at, options.now), cell(&secret.updated_by))),
    ]);
    card(&lines) + &effect_text(secret.effect.as_ref(), secret.dry_run)
}

fn effect_text(effect: Option<&Effect>, dry_run: Option<bool>) -> String {
    let (run, notice) = if dry_run == Some(true) { (Run::Dry, DRY_RUN_NOTICE) } else { (Run::Real, "") };
    effect::optional_text(effect, run) + notice
}

fn table(secrets: &[Secret], options: &RenderOptions) -> String {
    Table::new(secrets, options)
        .column("NAME", |secret| &secret.name)
        .teams(|secret| secret.team.as_ref())
        .column("VERSION", version_text)
        .column("HOSTS", hosts_text)
        .column("USED BY", users_text)
        .column("CHANGED", |secret| age(&secret.updated_at, options.now))
        .wide("BY", |secret| &secret.updated_by)
        .render("there are no secrets: store one with `ampora secrets put NAME`")
}

fn names(secrets: &[Secret]) -> Vec<String> {
    secrets.iter().map(|secret| cell(&secret.name)).collect()
}

fn version_text(secret: &Secret) -> String {
    format!("{}{}", secret.version, if secret.lost { " (lost: set it again)" } else { "" })
}

fn hosts_text(secret: &Secret) -> String {
    if secret.hosts.is_empty() { "any".to_owned() } else { joined(&secret.hosts, ",") }
}

/// Lists the groups, each with its versions unless it has only the current one.
fn users_text(secret: &Secret) -> String {
    let user = |SecretUser { group, versions }: &SecretUser| match versions[..] {
        [] => format!("{group} (no value)"),
        [version] if version == secret.version => group.to_string(),
        [version] => format!("{group} (version {version})"),
        _ => format!("{group} (versions {})", joined(versions, ", ")),
    };
    joined(secret.used_by.iter().map(user), ", ")
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn list_and_card() {
        let user = |group: &str, versions: &[u32]| SecretUser { group: group.into(), versions: versions.to_vec() };
        let secret = Secret {
            name: "vendor-key".into(),
            version: 3,
            hosts: vec!["otlp.example.com".into()],
            lost: false,
            created_at: A_MINUTE_AGO.to_owned(),
            updated_at: A_MINUTE_AGO.to_owned(),
            updated_by: "ann".into(),
            used_by: vec![user("edge", &[3]), user("prod", &[2, 3])],
            dry_run: None,
            effect: None,
            team: None,
        };
        assert_snapshot!("card", rendered(DETAILS, &secret));
        let lost = Secret { name: "db".into(), lost: true, hosts: Vec::new(), used_by: Vec::new(), ..secret.clone() };
        assert_snapshot!(
            "list",
            rendered(LIST, &SecretList { applied_index: 7, r#continue: None, items: vec![lost, secret] })
        );
    }

    #[test]
    fn only_a_single_line_loses_its_line_break() {
        assert_eq!(["a\n", "a\r\n", "a ", "a\nb\n"].map(without_line_end), ["a", "a", "a ", "a\nb\n"]);
    }
}
