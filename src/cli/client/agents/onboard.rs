//! `ampora agents onboard`: prints the instructions for connecting an agent, and waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use http::Method;
use serde_json::{Value, json};

use crate::CliError;
use crate::client::legacy::Body;
use crate::client::legacy::Call;
use crate::client::output::{Renderers, print_note};
use crate::client::text::{RenderOptions, cell, escape_lines, items, text_at};
use crate::client::{CommandContext, enrollment};

/// The lifetime of the new enrollment token. It is the maximum that the operator role may request.
const TOKEN_TTL_SECONDS: u64 = 86_400;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `agents onboard`.
#[derive(Debug, Args)]
pub struct OnboardArgs {
    /// Kind of agent
    #[arg(long, default_value = "supervisor", value_parser = ["supervisor", "extension", "kubernetes", "client"])]
    kind: String,
    /// Label of the agent; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = enrollment::parse_label)]
    labels: Vec<(String, String)>,
    /// Do not wait for the agent
    #[arg(long)]
    no_wait: bool,
}

const INSTRUCTIONS: Renderers<serde_json::Value> =
    Renderers { text, names: |response| vec![cell(response, "/endpoint")] };

pub(super) async fn run(context: &CommandContext, args: OnboardArgs) -> Result<(), CliError> {
    let labels = json!(args.labels.into_iter().collect::<BTreeMap<_, _>>());
    let call = Call::get(&["onboarding", &args.kind]).with("labels", Some(&labels));
    let mut response = context.client.get(call).await?;
    if response["needs_token"] == true {
        let body =
            json!({"name": format!("onboard {}", args.kind), "ttl_seconds": TOKEN_TTL_SECONDS, "labels": labels});
        let call = Call::new(Method::POST, &["enrollment-tokens"]).body(Body::Json(body));
        let token = text_at(&context.client.old_call(call).await?.body, "/token");
        let token =
            token.ok_or_else(|| CliError::Failed("the answer with the token was lost; try again".to_owned()))?;
        for step in response["steps"].as_array_mut().into_iter().flatten() {
            step["text"] = json!(step["text"].as_str().map(|text| text.replace("{{token}}", &token)));
        }
        print_note("Created an enrollment token. New agents can use it for 24 hours.");
    }
    context.old_show(&response, INSTRUCTIONS)?;
    if args.no_wait {
        return Ok(());
    }
    print_note("\nWaiting for the agent; Ctrl-C or --no-wait skips this.");
    let call = Call::get(&["agents"]).with("sort", Some("-last_change"));
    loop {
        let recent_agents = context.client.get(call.clone()).await?;
        // `at` is the time at which the node created the instructions. These timestamps can be compared as text.
        let is_new = |agent: &&Value| agent["first_seen"].as_str() >= response["at"].as_str();
        if let Some(agent) = items(&recent_agents, "items").iter().find(is_new) {
            print_note(&format!("{} connected as {}.", cell(agent, "/name"), cell(agent, "/instance_uid")));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn text(response: &Value, _: &RenderOptions) -> String {
    let mut parts = vec![cell(response, "/about")];
    for (step, number) in items(response, "steps").iter().zip(1..) {
        parts.push(format!("# {number}. {}", cell(step, "/title")));
        parts.push(escape_lines(step["text"].as_str().unwrap_or_default().trim_end()));
    }
    parts.extend(text_at(response, "/note"));
    parts.join("\n\n") + "\n"
}
