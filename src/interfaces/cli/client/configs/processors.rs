//! `ampora configs new --group`: adds starter processors to the pipelines of a group, as a new part.

use ampora_api_types::configurations::NewFile;
use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::flow::Signal;
use ampora_api_types::problem::Code;
use ampora_api_types::replays::{NewReplay, REPLAY_SAMPLE, Replay, ReplayConfig};
use ampora_api_types::samples::{LIST_SAMPLES, SampleState};
use ampora_api_types::starters::{COMBINE_STARTERS, StarterChoice};
use ampora_collector::starters;

use super::new::NewArgs;
use crate::client::cells::cell;
use crate::client::groups::generated_part::GeneratedPart;
use crate::client::text::escape_lines;
use crate::client::{CommandContext, print_note};
use crate::{CliError, print};

/// Writes the part, replays it on the group's samples, and rolls it out with the drop that they show.
pub(super) async fn run(
    context: &CommandContext,
    args: &NewArgs,
    group: &str,
    choice: &StarterChoice,
) -> Result<(), CliError> {
    let mut file = context.client.call(COMBINE_STARTERS.call().body(choice)).await?.body;
    if args.dry_run {
        print(&escape_lines(&file.body))?;
    }
    file.notes.iter().for_each(|note| print_note(&cell(note)));
    let mut declared = args.drop.expected_drop().unwrap_or_default();
    let mut drops_errors = false;
    let mut is_replayed = false;
    for signal in processed_signals(choice) {
        let mut measured = None;
        if let Some(replay) = replay(context, group, signal, &file.body).await? {
            is_replayed = true;
            drops_errors |=
                replay.exporters.iter().any(|exporter| exporter.errors_dropped + exporter.possible_errors_dropped > 0);
            measured = replay.expected_drop.and_then(|mut drop| *drop.percent_mut(signal));
        }
        let percent = declared.percent_mut(signal);
        *percent = percent.or(*file.expected_drop.percent_mut(signal)).or(measured);
        if percent.is_none() && file.drops.contains(&signal) && !args.dry_run {
            return Err(CliError::Failed(format!(
                "no replay shows what share of the {signal} this drops, and the data gate would take it for a loss: \
                 run `ampora samples take {group}` first, or add --expect-drop {signal}=PERCENT"
            )));
        }
    }
    if !is_replayed {
        print_note(&format!(
            "the part was not replayed, which needs an operator, a sample of {group} and a collector on the node"
        ));
    }
    if args.dry_run {
        return Ok(());
    }
    let part = GeneratedPart {
        name: args.name.clone(),
        body: file.body,
        expected_drop: (declared != ExpectedDrop::default()).then_some(declared),
        one_way: file.one_way,
        needs_consent: drops_errors && !args.yes,
    };
    part.roll_out(context, group).await
}

fn processed_signals(choice: &StarterChoice) -> Vec<Signal> {
    let mut chosen = starters::all().processors;
    chosen.retain(|starter| choice.processors.contains(&starter.name));
    Signal::ALL.iter().copied().filter(|signal| chosen.iter().any(|starter| starter.signals.contains(signal))).collect()
}

/// Replays a part on the group's largest sample of a signal, and prints the verdict. Returns `None` if there is no such
/// sample, or if the node or the caller cannot replay.
async fn replay(context: &CommandContext, group: &str, signal: Signal, part: &str) -> Result<Option<Replay>, CliError> {
    let mut samples = context.client.call(LIST_SAMPLES.call()).await?.body.items;
    samples.retain(|sample| {
        *sample.group == *group
            && sample.signal == signal.into()
            && sample.state != SampleState::Lost
            && sample.records > 0
    });
    let Some(sample) = samples.iter().max_by_key(|sample| (sample.records, &sample.taken_at)) else { return Ok(None) };
    let file = NewFile { name: String::new(), content_type: None, body: Some(part.to_owned()), body_base64: None };
    let config = ReplayConfig { files: Some(vec![file]), part: true, ..ReplayConfig::default() };
    let request = NewReplay { config: Some(config), ..NewReplay::default() };
    let replay = match context.client.call(REPLAY_SAMPLE.at([&sample.id]).body(&request)).await {
        Err(error) if error.is_refused_with(Code::ReplayUnavailable) || error.is_refused_with(Code::Forbidden) => {
            return Ok(None);
        }
        reply => reply?.body,
    };
    print_note(&format!("replay of the sample {}: {}", cell(&sample.id), cell(&replay.summary)));
    Ok(Some(replay))
}
