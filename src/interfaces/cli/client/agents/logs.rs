//! `ampora agents logs`: streams a collector's own log. The start and the end of a stream each restart the collector.

use std::time::Duration;

use ampora_api_types::flow::{
    AgentLogs, AgentLogsQuery, LogLine, LogStream, LogStreamQuery, NewLogStream, SHOW_AGENT_LOGS, STREAM_AGENT_LOGS,
};
use ampora_text::counted;
use tokio::signal::unix::{SignalKind, signal};

use crate::CliError;
use crate::client::cells::cell;
use crate::client::effect::Run;
use crate::client::error::ClientError;
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::{Renderers, print_note};
use crate::client::text::escape_lines;
use crate::client::times::parse_seconds;
use crate::client::{CommandContext, bulk};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The length of a stream without `--for`.
const DEFAULT_SECONDS: u64 = 600;

const RESTART_WARNING: &str =
    "the collector restarts now and when the stream ends, and each restart drops the data that it queues in memory";

const ENDED_NOTE: &str = "the stream has ended, and the collector restarts";

/// Arguments of `agents logs`.
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// End the stream after this time, at most 1h [default: 10m, or as long as an open stream lasts]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_seconds)]
    seconds: Option<u64>,
    /// Only end the open stream, which restarts the collector
    #[arg(long, conflicts_with = "seconds")]
    stop: bool,
    /// Do not ask before the collector is restarted
    #[arg(short, long)]
    yes: bool,
}

const LINES: Renderers<AgentLogs> = Renderers {
    text: |logs, _| logs.items.iter().map(line_text).collect(),
    names: |logs| logs.items.iter().map(|line| line.seq.to_string()).collect(),
};

pub(super) async fn run(context: &CommandContext, args: LogsArgs) -> Result<(), CliError> {
    let uid = args.agent.uid_of_connected(context).await?;
    if args.stop {
        return stop(context, &uid).await;
    }
    let seconds = args.seconds.unwrap_or(DEFAULT_SECONDS);
    let opens_stream = set_stream_end(context, &uid, seconds, Run::Dry).await?.restarts;
    if opens_stream && args.yes {
        print_note(RESTART_WARNING);
    } else if opens_stream {
        bulk::ask(context, RESTART_WARNING.to_owned(), "--yes allows the restarts")?;
    }
    let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Runtime)?;
    if opens_stream || args.seconds.is_some() {
        let until = set_stream_end(context, &uid, seconds, Run::Real).await?.until;
        print_note(&format!("the stream ends at {}", cell(until.unwrap_or_default())));
    }
    tokio::select! {
        result = follow(context, &uid) => result,
        // Someone else may still be reading a stream that was already open.
        _ = interrupt.recv() => if opens_stream { stop(context, &uid).await } else { Ok(()) },
    }
}

/// Sets the stream to end after `seconds`, and opens it if necessary. With 0 seconds, ends it now.
async fn set_stream_end(context: &CommandContext, uid: &str, seconds: u64, run: Run) -> Result<LogStream, ClientError> {
    // The node rejects a time that is too long, and names the limit.
    let body = NewLogStream { seconds: u32::try_from(seconds).unwrap_or(u32::MAX) };
    let query = LogStreamQuery { dry_run: (run == Run::Dry).then_some(true) };
    Ok(context.client.call(STREAM_AGENT_LOGS.at([uid]).query(&query).body(&body)).await?.body)
}

async fn stop(context: &CommandContext, uid: &str) -> Result<(), CliError> {
    let restarts = set_stream_end(context, uid, 0, Run::Real).await?.restarts;
    print_note(if restarts { ENDED_NOTE } else { "no stream is open" });
    Ok(())
}

/// Prints new lines until the stream ends. Transient errors are reported, but do not end the command.
async fn follow(context: &CommandContext, uid: &str) -> Result<(), CliError> {
    let mut query = AgentLogsQuery::default();
    let mut last_error = None;
    loop {
        match context.client.call(SHOW_AGENT_LOGS.at([uid]).query(&query)).await {
            Ok(reply) => {
                last_error = None;
                if let (Some(first), Some(last)) = (reply.body.items.first(), reply.body.items.last()) {
                    let missed = query.after.map_or(reply.body.dropped, |after| first.seq.saturating_sub(after + 1));
                    if let missed @ 1.. = missed.min(reply.body.dropped) {
                        print_note(&counted(missed, "line is missing here", "lines are missing here"));
                    }
                    query.after = Some(last.seq);
                    context.show(&reply, LINES)?;
                }
                if reply.body.until.is_none() {
                    print_note(ENDED_NOTE);
                    return Ok(());
                }
            }
            Err(error) if error.is_transient() => {
                let text = error.to_string();
                if last_error.as_ref() != Some(&text) {
                    print_note(last_error.insert(text));
                }
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Formats a line. Its continuation lines are indented, so that they cannot pass for lines of their own.
fn line_text(LogLine { at, level, message, .. }: &LogLine) -> String {
    let text = escape_lines(message.trim_end()).replace('\n', "\n    ");
    format!("{}  {:5}  {text}\n", cell(at), cell(level))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn lines_are_escaped_and_continuations_indented() {
        let plain = LogLine {
            seq: 1,
            at: A_MINUTE_AGO.to_owned(),
            level: "info".into(),
            message: "Everything is ready.\u{1b}[2J".into(),
        };
        let failure = LogLine {
            seq: 2,
            level: "error".into(),
            message: "Exporting failed. Dropping data.: HTTP Status Code 401\nUnauthorized\n".into(),
            ..plain.clone()
        };
        insta::assert_snapshot!(rendered(LINES, &AgentLogs { until: None, items: vec![plain, failure], dropped: 0 }));
    }
}
