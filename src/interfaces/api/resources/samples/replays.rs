//! Replays a sample on the files of a request, or on the parts that would save the most.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::replays::{NewReplay, Replay, SavingList};
use ampora_changes::replays::{GroupPlacement, ReplayLayers};
use ampora_fleet::proposal::{SampleUse, UseSample};
use ampora_fleet::records::Sample;
use ampora_proto::config::{File, Files};
use axum::Json;
use axum::extract::State;

use super::find;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::replay::{PreparedReplay, merge_for_replay};

async fn running(api: &Api, sample: &Sample) -> Result<ReplayLayers, Problem> {
    let fleet = api.backend.view().fleet;
    Ok(ReplayLayers::of((api, &BTreeMap::new()), &fleet, (fleet.existing_group(&sample.group)?, None), &sample.taps)
        .await?)
}

pub(super) async fn replay(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<Replay>, Problem> {
    let NewReplay { config, against, focus } = write.json()?;
    let sample = find(&api, &id).await?;
    // Commit the audit record first: this node has then also applied every version that was acknowledged earlier.
    write.submit_audited_step(&api, UseSample { id: Arc::clone(&sample.id), purpose: SampleUse::Read }.into()).await?;
    let running = running(&api, &sample).await?;
    let fleet = api.backend.view().fleet;
    let mut old = None;
    if config.is_some() || against.is_some() {
        let changed = running.changed(&api, &fleet, against.unwrap_or_default()).await;
        old = Some(changed.map_err(|error| Problem::from(error).within("/against"))?);
    }
    let new = running
        .changed(&api, &fleet, config.unwrap_or_default())
        .await
        .map_err(|error| Problem::from(error).within("/config"))?;
    match api.replay(&sample, (&new, old.as_ref()), focus).await {
        Err(problem) if problem.code() == Code::ReplayUnavailable => {
            let remedy = "`ampora samples replay SAMPLE --collector PATH` replays on your own machine";
            Err(Problem::new(Code::ReplayUnavailable, format!("{}; {remedy}", problem.detail())))
        }
        replayed => replayed.map(Json),
    }
}

pub(super) async fn savings(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
    read: ReadRequest,
) -> Result<Json<SavingList>, Problem> {
    let sample = find(&api, &id).await?;
    read.audit(&api, UseSample { id: Arc::clone(&sample.id), purpose: SampleUse::Read }).await?;
    let stack = running(&api, &sample).await?;
    let files = merge_for_replay(&stack).await?;
    let fleet = api.backend.view().fleet;
    let GroupPlacement { placement, mut notes } =
        GroupPlacement::of(&api, &fleet, fleet.existing_group(&sample.group)?).await?;
    let PreparedReplay { turn: _turn, replayer } = api.begin_replay(&sample, &stack).await?;
    let mut proposals = Vec::new();
    for proposal in replayer.propose_savings(files.clone(), placement).await? {
        let file =
            File { name: String::new(), content_type: "text/yaml".to_owned(), body: proposal.part.clone().into() };
        if let Ok(part) = Files::new(vec![file])
            && let Ok(with_part) = merge_for_replay(&stack.with(proposal.name.clone(), part, None)).await
        {
            proposals.push((proposal, with_part));
        } else {
            notes.push(format!(
                "{} is left out, because it cannot be merged with the files that the group runs",
                proposal.name
            ));
        }
    }
    let mut list = replayer.confirm_savings(files, proposals).await?;
    list.notes.append(&mut notes);
    Ok(Json(list))
}
