//! `ampora agents onboard`: prints the instructions for connecting an agent, and waits for it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::agents::AgentListQuery;
use ampora_api_types::enrollment_rules::PUT_ENROLLMENT_RULE;
use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_api_types::onboarding::{AgentKind, CollectorRole, Onboarding, OnboardingQuery, SHOW_ONBOARDING};
use clap::Args;
use serde_json::json;

use crate::CliError;
use crate::client::args::one_of;
use crate::client::cells::cell;
use crate::client::naming::list_agents;
use crate::client::output::{Renderers, print_note, warn_of_no_effect};
use crate::client::text::{RenderOptions, escape_lines};
use crate::client::{ClientError, CommandContext, enrollment, read_trimmed};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `agents onboard`.
#[derive(Debug, Args)]
pub struct OnboardArgs {
    /// Kind of agent
    #[arg(long, default_value = "supervisor", value_parser = one_of(AgentKind::ALL, AgentKind::as_str))]
    kind: AgentKind,
    /// Label of the agent; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = enrollment::parse_label)]
    labels: Vec<(String, String)>,
    /// Do not wait for the agent
    #[arg(long)]
    no_wait: bool,
    /// A collector on each node, or a gateway behind a Service [default: node]
    #[arg(long, value_parser = one_of(CollectorRole::ALL, CollectorRole::as_str), help_heading = KUBERNETES_HEADING)]
    role: Option<CollectorRole>,
    /// Print values for the Helm chart opentelemetry-collector instead of manifests
    #[arg(long, help_heading = KUBERNETES_HEADING)]
    helm_values: bool,
    /// Name that tells this Kubernetes cluster from your others [default: local]
    #[arg(long, value_name = "NAME", help_heading = KUBERNETES_HEADING)]
    cluster: Option<String>,
    /// Issuer of its tokens [default: that of the cluster in which Ampora runs]
    #[arg(long, value_name = "URL", requires = "cluster", help_heading = KUBERNETES_HEADING)]
    issuer: Option<String>,
    /// JWK set of an issuer that Ampora cannot reach; `-` for standard input
    #[arg(long, value_name = "FILE", requires = "issuer", help_heading = KUBERNETES_HEADING)]
    keys: Option<PathBuf>,
}

const KUBERNETES_HEADING: &str = "With --kind kubernetes";

const INSTRUCTIONS: Renderers<Onboarding> = Renderers { text, names: |onboarding| vec![cell(&onboarding.endpoint)] };

/// Prints only the manifests or Helm values, so that `kubectl` or Helm can read them from a pipe.
const KUBERNETES_FILE: Renderers<Onboarding> = Renderers {
    text: |onboarding, _| onboarding.steps.first().map(|step| escape_lines(&step.text)).unwrap_or_default(),
    ..INSTRUCTIONS
};

pub(super) async fn run(context: &CommandContext, args: OnboardArgs) -> Result<(), CliError> {
    let labels: BTreeMap<_, _> = args.labels.into_iter().collect();
    let query = OnboardingQuery {
        labels: Some(json!(labels).to_string()),
        role: args.role,
        helm_values: args.helm_values.then_some(true),
        cluster: args.cluster,
        issuer: args.issuer,
    };
    let mut reply = context.client.call(SHOW_ONBOARDING.at([args.kind.as_str()]).query(&query)).await?;
    if args.kind == AgentKind::Kubernetes {
        if reply.body.needs_rule {
            put_rule(context, &reply.body, args.keys).await?;
        } else if query.issuer.is_some() {
            warn_of_no_effect("--issuer", "opamp.auth is open");
        }
        reply.body.note.iter().for_each(|note| print_note(&cell(note)));
        if args.helm_values
            && let Some(install) = reply.body.steps.get(1)
        {
            print_note(&format!("Save the values as values.yaml, and run:\n{}", escape_lines(&install.text)));
        }
        // Do not wait for the agent: a `kubectl` that reads from a pipe creates no pods until this command has ended.
        return context.show(&reply, KUBERNETES_FILE);
    }
    if reply.body.needs_token {
        let token = create_token(context, args.kind, &reply.body, labels).await?;
        for step in &mut reply.body.steps {
            step.text = step.text.replace("{{token}}", &token);
        }
        reply.json["steps"] = json!(reply.body.steps);
    }
    context.show(&reply, INSTRUCTIONS)?;
    if args.no_wait {
        return Ok(());
    }
    print_note("\nWaiting for the agent; Ctrl-C or --no-wait skips this.");
    let call = list_agents(&AgentListQuery { sort: Some("-last_change".to_owned()), ..AgentListQuery::default() });
    loop {
        let recent_agents = context.client.call(call.clone()).await?.body.items;
        // `at` is the time at which the node created the instructions. These timestamps can be compared as text.
        if let Some(agent) = recent_agents.iter().find(|agent| agent.first_seen >= reply.body.at) {
            print_note(&format!("{} connected as {}.", cell(&agent.name), agent.instance_uid));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Stores the enrollment rule for the pods, or says how an administrator does so.
async fn put_rule(context: &CommandContext, onboarding: &Onboarding, keys: Option<PathBuf>) -> Result<(), CliError> {
    let note = || CliError::Failed(onboarding.note.as_ref().map(cell).unwrap_or_default());
    let mut rule = onboarding.rule.clone().ok_or_else(note)?;
    // `rule.command` already has `--keys` if the stored rule has keys.
    if let (Some(jwt), Some(path)) = (&mut rule.body.jwt, keys)
        && jwt.keys.replace(read_trimmed(&path)?.into()).is_none()
    {
        rule.command += " --keys=FILE";
    }
    match context.client.call(PUT_ENROLLMENT_RULE.at([&rule.name]).body(&rule.body)).await {
        Ok(_) => print_note(&format!("Stored the enrollment rule {}.", cell(&rule.name))),
        Err(ClientError::Refused(refusal)) if refusal.problem.status == 403 => {
            print_note(&format!("The pods join once an administrator has run:\n{}", escape_lines(&rule.command)));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Creates the enrollment token for the instructions, and says how long it lasts.
async fn create_token(
    context: &CommandContext,
    kind: AgentKind,
    onboarding: &Onboarding,
    labels: BTreeMap<String, String>,
) -> Result<String, CliError> {
    let body = NewEnrollmentToken {
        forget_after_seconds: None,
        name: format!("onboard {kind}"),
        max_uses: None,
        exchange_only: onboarding.token_exchange_only,
        ttl_seconds: Some(onboarding.token_ttl_seconds),
        labels: Some(labels),
        team: None,
    };
    let token = context.client.call(CREATE_ENROLLMENT_TOKEN.call().body(&body)).await?.body.token;
    let token = token.ok_or_else(|| CliError::Failed("the answer with the token was lost; try again".to_owned()))?;
    let hours = onboarding.token_ttl_seconds / 3_600;
    print_note(&format!("Created an enrollment token. New agents can enroll with it for {hours} hours."));
    Ok(token)
}

fn text(onboarding: &Onboarding, _: &RenderOptions) -> String {
    let mut parts = vec![cell(&onboarding.about)];
    for (step, number) in onboarding.steps.iter().zip(1..) {
        parts.push(format!("# {number}. {}", cell(&step.title)));
        parts.push(escape_lines(step.text.trim_end()));
    }
    parts.extend(onboarding.note.as_ref().map(cell));
    parts.join("\n\n") + "\n"
}
