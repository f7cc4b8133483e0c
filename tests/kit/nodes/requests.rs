//! Builds the calls and bodies that tests and measurements have in common. Nothing here sends a request.

use ampora_api_types::agents::{AgentListQuery, AgentRowList, FullAgentList, LIST_AGENTS};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::configurations::{CREATE_VERSION, CreatedVersion, NewFile, NewVersion, UploadQuery};
use ampora_api_types::dispatches::{
    CREATE_DISPATCH, Dispatch, DispatchQuery, NewAction, NewDispatch, NewTarget, NoOptions,
};
use ampora_api_types::endpoint::Call;
use ampora_api_types::groups::{Assignment, Group, PUT_GROUP, PlanPreset, PutGroup};
use ampora_api_types::regions::NewInvitation;
use ampora_api_types::rollout_plans::NewStage;
use ampora_api_types::tokens::{CREATE_TOKEN, NewToken, Role, Token};

/// Lists agents with all their fields.
pub fn list_agents() -> Call<FullAgentList, AgentListQuery> {
    LIST_AGENTS.call().returning()
}

/// Lists the agents of a selector with all their fields.
pub fn select_agents(selector: &str) -> Call<FullAgentList, AgentListQuery> {
    list_agents().query(&AgentListQuery { selector: Some(selector.to_owned()), ..AgentListQuery::default() })
}

/// Lists agents in their short form.
pub fn list_rows() -> Call<AgentRowList, AgentListQuery> {
    list_agents().query(&AgentListQuery { fields: Some("row".to_owned()), ..AgentListQuery::default() }).returning()
}

/// Creates the next version of a configuration from one YAML file.
pub fn create_version(name: &str, yaml: &str) -> Call<CreatedVersion, UploadQuery, NewVersion> {
    create_version_as(name, "text/yaml", yaml)
}

/// Like [`create_version`], with any content type.
pub fn create_version_as(name: &str, content_type: &str, text: &str) -> Call<CreatedVersion, UploadQuery, NewVersion> {
    let file = NewFile {
        name: String::new(),
        content_type: Some(content_type.to_owned()),
        body: Some(text.to_owned()),
        body_base64: None,
    };
    CREATE_VERSION.at([name]).body(&NewVersion { files: vec![file], ..NewVersion::default() })
}

/// Names a version of a configuration, or the newest one.
pub fn version(configuration: &str, version: Option<u32>) -> Assignment {
    Assignment { name: configuration.to_owned(), version }
}

/// Creates or changes a group.
pub fn put_group(name: &str, change: &PutGroup) -> Call<Group, ChangeQuery, PutGroup> {
    PUT_GROUP.at([name]).body(change)
}

/// Creates a group that no agent matches.
pub fn put_empty_group(name: &str) -> Call<Group, ChangeQuery, PutGroup> {
    put_group(name, &selecting("a=b"))
}

/// The change that sets the selector of a group.
pub fn selecting(selector: &str) -> PutGroup {
    PutGroup { selector: Some(selector.to_owned()), ..PutGroup::default() }
}

/// The change that assigns the newest version of a configuration to a group. Without `plan`, the group keeps its own.
pub fn assigning(configuration: &str, plan: Option<PlanPreset>) -> PutGroup {
    PutGroup {
        configuration: Some(Some(version(configuration, None))),
        plan: plan.map(|preset| Some(preset.into())),
        ..PutGroup::default()
    }
}

/// The change that assigns the newest version of a configuration to all agents of a selector at once.
pub fn assigning_at_once(configuration: &str, selector: &str) -> PutGroup {
    PutGroup { selector: Some(selector.to_owned()), ..assigning(configuration, Some(PlanPreset::AllAtOnce)) }
}

/// A stage of a rollout that reaches this share of the group.
pub fn stage(percent: u32) -> NewStage {
    NewStage { percent: Some(percent), ..NewStage::default() }
}

/// The target of a dispatch to one agent.
pub fn one_agent(uid: impl ToString) -> NewTarget {
    NewTarget { agent: Some(uid.to_string()), ..NewTarget::default() }
}

/// The target of a dispatch to the agents of a selector.
pub fn agents_of(selector: &str) -> NewTarget {
    NewTarget { selector: Some(selector.to_owned()), ..NewTarget::default() }
}

/// Tells agents to restart.
pub fn restart(target: NewTarget) -> Call<Dispatch, DispatchQuery, NewDispatch> {
    dispatch(NewAction { restart: Some(NoOptions {}), ..NewAction::default() }, target)
}

/// Offers agents their configuration again.
pub fn push_config(target: NewTarget) -> Call<Dispatch, DispatchQuery, NewDispatch> {
    dispatch(NewAction { push_config: Some(NoOptions {}), ..NewAction::default() }, target)
}

fn dispatch(action: NewAction, target: NewTarget) -> Call<Dispatch, DispatchQuery, NewDispatch> {
    CREATE_DISPATCH.call().body(&NewDispatch { action, target, ttl_seconds: None, max_affected: None, plan: None })
}

/// Creates an API token that does not expire.
pub fn create_token(name: &str, role: Role) -> Call<Token, (), NewToken> {
    CREATE_TOKEN.call().body(&NewToken { name: name.to_owned(), owner: None, role, ttl_seconds: None, team: None })
}

/// An invitation with the default grant and limits.
pub fn invitation(name: &str) -> NewInvitation {
    NewInvitation { name: name.to_owned(), grant: None, selector: None, max_affected: None, ttl_seconds: None }
}
