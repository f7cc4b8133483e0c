//! Stores a part that Ampora has written, and adds it to a group.

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::client::CallError;
use ampora_api_types::configurations::{CREATE_VERSION, DELETE_CONFIGURATION, SHOW_CONFIGURATION, UploadQuery};
use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::endpoint::Precondition;
use ampora_api_types::groups::{PUT_GROUP, Part, PutGroup, SHOW_GROUP};
use ampora_api_types::problem::Code;

use super::CHANGED;
use crate::CliError;
use crate::client::error::ClientError;
use crate::client::{CommandContext, bulk, print_note};

/// The highest number that is appended to a name which is taken.
const NUMBER_MAX: u32 = 99;

/// A part, with the declarations of its rollout.
pub(in crate::client) struct GeneratedPart {
    /// The name of a configuration that does not exist yet.
    pub(in crate::client) name: String,
    pub(in crate::client) body: String,
    pub(in crate::client) expected_drop: Option<ExpectedDrop>,
    pub(in crate::client) one_way: bool,
    /// Whether to ask first, because a replay has dropped records that are errors or may be.
    pub(in crate::client) needs_consent: bool,
}

impl GeneratedPart {
    /// Stores the part for the group's team, and starts its rollout. If the node refuses that, nothing is left behind.
    pub(in crate::client) async fn roll_out(self, context: &CommandContext, group: &str) -> Result<(), CliError> {
        let Self { name, body, expected_drop, one_way, needs_consent } = self;
        let before = context.client.call(SHOW_GROUP.at([group]).consistent()).await?.body;
        // The replay and the declarations cover only this part. One-way, it could even bring back a blocked revision for good.
        if before.next.is_some() {
            let reason = if before.rollout.is_some() {
                format!("is still being rolled out. Wait for it with `ampora rollouts show {group} --watch`")
            } else {
                format!("has not succeeded. Correct it, or withdraw it with `ampora rollouts rollback {group}`")
            };
            return Err(CliError::Failed(format!(
                "{name} would take the last change of {group} along, which {reason}"
            )));
        }
        if needs_consent {
            bulk::ask(context, format!("{name} drops errors, or logs without a severity that may be errors"), "--yes")?;
        }
        let team = before.team.as_deref().map(Into::into);
        let upload = UploadQuery { comment: Some(format!("for the group {group}")), team, allow_empty: None };
        let create = CREATE_VERSION.at([&name]).query(&upload).at_resource_version(Some(Precondition::Absent));
        let version = context.client.call(create.raw_body("text/yaml", body.into())).await?.body.version.version;

        let mut parts = before.parts;
        parts.push(Part { name: name.clone(), version: Some(version), selector: None, r#override: false, until: None });
        let change = PutGroup { parts: Some(parts), expected_drop, ..PutGroup::default() };
        let put = PUT_GROUP.at([group]).query(&ChangeQuery::default().with_one_way(one_way));
        let result = context
            .client
            .call(put.at_resource_version(Some(Precondition::At(before.resource_version))).body(&change))
            .await;
        // The node refuses to delete a part that the group has got after all.
        let is_needed = matches!(result, Ok(_) | Err(ClientError::Call(CallError::NeedsApproval(_))));
        if !is_needed && context.client.call(DELETE_CONFIGURATION.at([&name])).await.is_err() {
            print_note(&format!("created so far: {name}@{version}"));
        }
        context.show(&result?, CHANGED)
    }
}

/// Returns `name`, with a number if a configuration has it already.
pub(in crate::client) async fn free_name(context: &CommandContext, name: &str) -> Result<String, CliError> {
    for candidate in [name.to_owned()].into_iter().chain((2..=NUMBER_MAX).map(|number| format!("{name}-{number}"))) {
        match context.client.call(SHOW_CONFIGURATION.at([&candidate]).consistent()).await {
            Err(error) if error.is_refused_with(Code::ConfigurationNotFound) => return Ok(candidate),
            shown => shown?,
        };
    }
    Err(CliError::Failed(format!("the names {name} to {name}-{NUMBER_MAX} are all taken")))
}
