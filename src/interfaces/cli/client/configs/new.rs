//! `ampora configs new`: writes a first configuration, with its secrets and its group. The configuration is assembled
//! from *starters*: built-in templates for common sources, processors and destinations.

use std::collections::BTreeMap;
use std::io::{BufRead, Read, Write};
use std::path::{Path, PathBuf};

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::client::CallError;
use ampora_api_types::configurations::{
    CREATE_VERSION, CreatedVersion, DELETE_CONFIGURATION, SHOW_CONFIGURATION, UploadQuery,
};
use ampora_api_types::endpoint::{Call, Precondition, Request};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{PUT_GROUP, PutGroup, SHOW_GROUP};
use ampora_api_types::problem::Code;
use ampora_api_types::secrets::{DELETE_SECRET, PUT_SECRET, PutSecret, SHOW_SECRET, SecretQuery};
use ampora_api_types::starters::{Starter, StarterChoice, StarterFieldKind, StarterFile};
use ampora_collector::starters::{self, StarterError};
use ampora_fleet::selector::Selector;
use serde_json::Value;

use super::{CREATED, finding_text, processors};
use crate::client::args::{VersionName, parse_name};
use crate::client::cells::cell;
use crate::client::change::DropArgs;
use crate::client::error::ClientError;
use crate::client::output::{Output, Renderers};
use crate::client::teams::TeamArgs;
use crate::client::{CommandContext, groups, print_note, secrets};
use crate::{CliError, print};

/// The maximum size of the user's answer to a prompt.
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// Arguments of `configs new`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("expect_drop", |option| option.requires("group")))]
pub struct NewArgs {
    /// Configuration
    #[arg(value_parser = parse_name)]
    pub(super) name: String,
    /// Source of the data; may be repeated
    #[arg(long = "source", value_name = "SOURCE", value_delimiter = ',')]
    sources: Vec<String>,
    /// Processor; may be repeated
    #[arg(long = "processor", value_name = "PROCESSOR", value_delimiter = ',')]
    processors: Vec<String>,
    /// Destination of the data; may be repeated
    #[arg(long = "destination", value_name = "DESTINATION", value_delimiter = ',')]
    destinations: Vec<String>,
    /// Value of a field; write otlp.endpoint if several parts have that field
    #[arg(long, value_name = "FIELD=VALUE")]
    set: Vec<String>,
    /// Also create the group NAME, whose members run the configuration and report their flow
    #[arg(long, value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<String>,
    /// Write the processors as a part for this group, replay it on the group's sample, and roll it out
    #[arg(long, value_parser = parse_name, conflicts_with_all = ["sources", "destinations", "selector", "team"])]
    pub(in crate::client) group: Option<String>,
    #[command(flatten)]
    pub(super) drop: DropArgs,
    /// Do not ask before rolling out a part whose replay drops errors
    #[arg(long, short, requires = "group")]
    pub(super) yes: bool,
    /// Only print the file; without --group, this needs no node
    #[arg(long)]
    pub(in crate::client) dry_run: bool,
    #[command(flatten)]
    team: TeamArgs,
}

fn parse_selector(text: &str) -> Result<String, String> {
    Selector::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// Returns the end of the help: the starter parts with their fields, and examples.
pub(super) fn help() -> String {
    let all = starters::all();
    format!(
        "Sources and their fields:\n{}\nProcessors and their fields:\n{}\nDestinations and their fields:\n{}
key=@FILE, or key=@- for standard input, is stored as a secret. It is the whole value of the
header Authorization, or of the one that `header` names.
TLS is used unless an endpoint begins with http://.

Examples:
  ampora configs new pods --source pod-logs --destination otlp \\
    --set endpoint=otlp.example.com:4317 --selector k8s.role=node
  printenv API_KEY | ampora configs new hosts --source host-metrics --destination otlp-http \\
    --set endpoint=https://otlp.example.com --set key=@- --set header=api-key
  ampora configs new no-debug --processor drop-by-severity --set below=info --group pods",
        menu(&all.sources),
        menu(&all.processors),
        menu(&all.destinations)
    )
}

/// Lists starters with their fields. Optional fields are in brackets.
fn menu(starters: &[Starter]) -> String {
    let line = |Starter { name, fields, .. }: &Starter| {
        let fields =
            fields.iter().map(|field| if field.required { field.name.clone() } else { format!("[{}]", field.name) });
        format!("  {name:24} {}", fields.collect::<Vec<_>>().join(" ")).trim_end().to_owned() + "\n"
    };
    starters.iter().map(line).collect()
}

/// The chosen starters with their values.
struct Draft {
    choice: StarterChoice,
    /// The file that holds the value of each secret.
    keys: BTreeMap<String, PathBuf>,
}

impl Draft {
    fn file(&self) -> Result<StarterFile, ClientError> {
        starters::combine(&self.choice).map_err(|error| ClientError::Usage(error.to_string()))
    }
}

/// Asks a question. Returns `None` if there is no answer.
type Ask<'a> = &'a mut dyn FnMut(&str) -> Option<String>;

impl NewArgs {
    /// Collects the choice, and prompts for required values that the options do not give.
    fn draft(&self, ask: Ask<'_>) -> Result<Draft, ClientError> {
        let refused = |error: StarterError| ClientError::Usage(error.to_string());
        // No message repeats a value, because it may be a key.
        let usage = |text: String| Err(ClientError::Usage(text));
        let settings: Option<Vec<_>> = self.set.iter().map(|setting| setting.split_once('=')).collect();
        let Some(settings) = settings else { return usage("--set needs FIELD=VALUE".to_owned()) };
        let all = starters::all();
        let mut choice = StarterChoice {
            group: self.group.clone(),
            processors: self.processors.clone(),
            ..StarterChoice::default()
        };
        if self.group.is_some() {
            choice.processors = names(&self.processors, "processor", &all.processors, ask)?;
        } else if !self.processors.is_empty() && self.sources.is_empty() && self.destinations.is_empty() {
            return usage("add --group GROUP, or --source and --destination for a whole configuration".to_owned());
        } else {
            choice.sources = names(&self.sources, "source", &all.sources, ask)?;
            choice.destinations = names(&self.destinations, "destination", &all.destinations, ask)?;
        }
        let fields = starters::fields(&choice).map_err(refused)?;
        let mut keys = BTreeMap::new();
        for (name, value) in settings {
            let found: Vec<_> = fields.iter().filter(|(key, field)| key == name || field.name == name).collect();
            let (key, field) = match found[..] {
                [one] => one,
                [] => return Err(refused(StarterError::UnknownField(name.to_owned()))),
                [(first, _), ..] => return usage(format!("several parts have `{name}`: write --set {first}=…")),
            };
            let value = match value.strip_prefix('@') {
                _ if field.kind != StarterFieldKind::Secret => value.to_owned(),
                None => return usage(format!("others can read a command line: write --set {name}=@FILE, or @-")),
                Some("-") if keys.values().any(|path: &PathBuf| path == Path::new("-")) => {
                    return usage("standard input holds only one key: write @FILE for the others".to_owned());
                }
                Some(path) => {
                    let secret = format!("{}-{}", self.name, key.split('.').next().unwrap_or(key));
                    keys.insert(secret.clone(), PathBuf::from(path));
                    secret
                }
            };
            if choice.values.insert(key.clone(), value).is_some() {
                return usage(format!("`{name}` is set twice: set it once, with commas between the items of a list"));
            }
        }
        for (key, field) in fields.iter().filter(|(_, field)| field.required) {
            if !choice.values.contains_key(key) {
                let answer = ask(&format!("{}\n{key}, such as {}: ", field.about, field.example));
                let missing = || ClientError::Usage(format!("add an option such as --set {key}={}", field.example));
                choice.values.insert(key.clone(), answer.ok_or_else(missing)?);
            }
        }
        Ok(Draft { choice, keys })
    }
}

/// Returns the given names of starters, or else asks for some.
fn names(given: &[String], role: &str, starters: &[Starter], ask: Ask<'_>) -> Result<Vec<String>, ClientError> {
    if !given.is_empty() {
        return Ok(given.to_vec());
    }
    let lines: String = starters.iter().map(|starter| format!("  {:24} {}\n", starter.name, starter.about)).collect();
    let answer = ask(&format!("{lines}Choose one {role} or several: "));
    let answer = answer.ok_or_else(|| ClientError::Usage(format!("add --{role} with one of these:\n{lines}")))?;
    Ok(answer.split([',', ' ']).filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

/// Asks on the terminal, if there is one.
fn ask(output: Output, question: &str) -> Option<String> {
    let mut out = output.can_prompt.then(std::io::stderr)?;
    let mut answer = String::new();
    write!(out, "\n{question}").and_then(|()| out.flush()).ok()?;
    std::io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer).ok()?;
    Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty())
}

/// Prints the generated configuration without storing it.
pub(in crate::client) fn dry_run(args: &NewArgs, output: Output) -> Result<(), CliError> {
    print(&args.draft(&mut |question| ask(output, question))?.file()?.body)
}

pub(super) async fn run(context: &CommandContext, args: NewArgs) -> Result<(), CliError> {
    let draft = args.draft(&mut |question| ask(context.output, question))?;
    let name = &args.name;
    let team = &args.team.team;
    refuse_existing(context, "configuration", name, SHOW_CONFIGURATION.at([name]).request).await?;
    if let Some(group) = &args.group {
        return processors::run(context, &args, group, &draft.choice).await;
    }
    let file = draft.file()?;
    if args.selector.is_some() {
        refuse_existing(context, "group", name, SHOW_GROUP.at([name]).request).await?;
    }
    let mut new_secrets = Vec::new();
    for (secret, path) in draft.keys {
        let show = SHOW_SECRET.at([&secret]).query(&SecretQuery { team: team.clone() });
        refuse_existing(context, "secret", &secret, show.request).await?;
        let value = Some(read_key(&path)?);
        let hosts = file.secrets.get(&secret).cloned();
        let body = PutSecret { value, hosts, revoke_old: false, team: team.clone() };
        let dry_run = ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() };
        context.client.call(PUT_SECRET.at([&secret]).query(&dry_run).body(&body)).await?;
        new_secrets.push((secret, body));
    }
    let mut created_so_far = Vec::new();
    let result = create(context, &args, file.body, new_secrets, &mut created_so_far).await;
    if result.is_err() && !created_so_far.is_empty() {
        print_note(&format!("created so far: {}", created_so_far.join(", ")));
    }
    result
}

/// Reads a key, which becomes the value of a header.
fn read_key(path: &Path) -> Result<String, CliError> {
    let key = secrets::read_value(path)?;
    if key.contains(char::is_control) { Err(CliError::Usage("a key has only one line")) } else { Ok(key) }
}

async fn refuse_existing(context: &CommandContext, what: &str, name: &str, show: Request) -> Result<(), CliError> {
    let missing = [Code::ConfigurationNotFound, Code::GroupNotFound, Code::SecretNotFound];
    match context.client.call(Call::<Value>::from(show).consistent()).await {
        Ok(_) => Err(CliError::Failed(format!("the {what} {name} exists, so nothing was created: use another name"))),
        Err(error) if missing.into_iter().any(|code| error.is_refused_with(code)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Creates the secrets, the configuration and the group. Adds a description of each created object to `created_so_far`,
/// so that the caller can list them if a later step fails.
async fn create(
    context: &CommandContext,
    NewArgs { name, selector, team: TeamArgs { team }, .. }: &NewArgs,
    yaml: String,
    new_secrets: Vec<(String, PutSecret)>,
    created_so_far: &mut Vec<String>,
) -> Result<(), CliError> {
    let say = |text: String| if context.output.is_human_readable() { print(&(text + "\n")) } else { Ok(()) };
    for (secret, body) in &new_secrets {
        context.client.call(PUT_SECRET.at([secret]).body(body)).await?;
        created_so_far.push(format!("the secret {secret}"));
        say(format!("secret {secret} created"))?;
    }
    let query = UploadQuery { comment: Some("from starter parts".to_owned()), team: team.clone(), allow_empty: None };
    let call = CREATE_VERSION
        .at([name])
        .query(&query)
        .at_resource_version(Some(Precondition::Absent))
        .raw_body("text/yaml", yaml.into());
    let created = context.client.call(call).await?;
    let Some(selector) = selector else {
        context.show(&created, UNASSIGNED)?;
        return say(format!("assign it with: {}", group_command(name, "KEY=VALUE", team.as_deref())));
    };
    let group = PutGroup {
        selector: Some(selector.clone()),
        configuration: Some(Some(VersionName { name: name.clone(), version: Some(1) }.into())),
        flow: Some(Switch::On),
        team: team.clone(),
        ..PutGroup::default()
    };
    say(created_text(&created.body))?;
    let result =
        context.client.call(PUT_GROUP.at([name]).at_resource_version(Some(Precondition::Absent)).body(&group)).await;
    // If the group needs approval, approving the change request creates it, so the user has no command left to run.
    let needs_approval = matches!(result, Err(ClientError::Call(CallError::NeedsApproval(_))));
    let finish = if needs_approval {
        String::new()
    } else {
        format!("; finish with: {}", group_command(name, selector, team.as_deref()))
    };
    created_so_far.push(format!("{name}@1{finish}"));
    // A policy has refused these files. Delete what was created, so that the user can run the command again with the
    // same names.
    if result.as_ref().is_err_and(|error| error.is_refused_with(Code::PolicyDenied)) {
        context.client.call(DELETE_CONFIGURATION.at([name])).await?;
        created_so_far.pop();
        for (secret, _) in new_secrets.iter().rev() {
            context.client.call(DELETE_SECRET.at([secret]).query(&SecretQuery { team: team.clone() })).await?;
            created_so_far.pop();
        }
    }
    context.show(&result?, groups::CREATED)
}

const UNASSIGNED: Renderers<CreatedVersion> = Renderers { text: |created, _| created_text(created) + "\n", ..CREATED };

fn created_text(created: &CreatedVersion) -> String {
    let name = cell(&created.version.name);
    let findings: String = created.findings.iter().map(|finding| format!("\n{}", finding_text(finding))).collect();
    format!("{name}@1 created: read it with `ampora configs show {name}`{findings}")
}

/// Returns the command that does what `--selector` does.
fn group_command(name: &str, selector: &str, team: Option<&str>) -> String {
    let team = team.map(|team| format!(" --team {team}")).unwrap_or_default();
    format!("ampora groups put {name} --selector '{selector}' --config {name}{team}")
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    /// Returns the file or the error for a command line, and the last line of each question.
    fn drafted(line: &str, answers: &[&str]) -> (String, Vec<String>) {
        let matches = NewArgs::augment_args(clap::Command::new("new")).get_matches_from(line.split(' '));
        let (mut questions, mut answers) = (Vec::new(), answers.iter());
        let draft = NewArgs::from_arg_matches(&matches).unwrap().draft(&mut |question| {
            questions.extend(question.lines().last().map(str::to_owned));
            answers.next().map(|answer| (*answer).to_owned())
        });
        (draft.and_then(|draft| draft.file()).map_or_else(|error| error.to_string(), |file| file.body), questions)
    }

    #[test]
    fn only_what_is_needed_and_missing_is_asked_for() {
        let (file, questions) = drafted("new a --destination otlp --set endpoint=b:1", &["journald, log-files", "/c"]);
        assert_eq!(questions, ["Choose one source or several: ", "log-files.paths, such as /var/log/app/*.log: "]);
        assert!(["logs/journald:", "\"b:1\"", "\"/c\""].iter().all(|text| file.contains(text)), "{file}");
    }

    #[test]
    fn without_an_answer_the_error_names_the_option() {
        for (options, expected) in [
            ("otlp", "add --destination with one of these:\n  otlp "),
            ("otlp --destination gateway", "add an option such as --set gateway.endpoint=gateway.example.com:4317"),
            ("otlp --destination otlp,gateway --set endpoint=a:1", "several parts have `endpoint`: write --set otlp."),
            ("otlp --destination otlp --set key=hunter22", "others can read a command line: write --set key=@FILE"),
            ("log-files --destination otlp --set paths=/a --set log-files.paths=/b", "`log-files.paths` is set twice"),
            ("otlp --destination otlp,otlp-http --set otlp.key=@- --set otlp-http.key=@-", "standard input holds only"),
            ("otlp --destination otlp --set hunter22", "--set needs FIELD=VALUE"),
            ("otlp --destination otlp --set paths=/a", "no chosen starter has the field \"paths\""),
        ] {
            let (error, _) = drafted(&format!("new a --source {options}"), &[]);
            assert!(error.starts_with(expected) && !error.contains("hunter22"), "{error}");
        }
    }
}
