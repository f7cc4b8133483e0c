//! `ampora dashboard`: prints a login link and opens it in the browser.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use clap::Args;
use http::Method;

use super::CommandContext;
use super::legacy::Call;
use super::output::{Renderers, print_note};
use super::text::cell;
use crate::{CliError, args::ConnectionArgs};

/// Arguments of `dashboard`.
#[derive(Debug, Args)]
pub struct DashboardArgs {
    #[command(flatten)]
    pub(super) open: OpenArgs,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// Whether to open a browser.
#[derive(Debug, Clone, Copy, Args)]
pub struct OpenArgs {
    /// Only print the link; this is the default outside a terminal
    #[arg(long)]
    no_open: bool,
}

const LINK: Renderers<serde_json::Value> =
    Renderers { text: |link, _| format!("{}\n", cell(link, "/url")), names: |link| vec![cell(link, "/url")] };

pub(super) async fn run(context: &CommandContext, args: OpenArgs) -> Result<(), CliError> {
    let call = Call::new(Method::POST, &["session", "links"]);
    let link = context.client.old_call(call).await?.body;
    context.old_show(&link, LINK)?;
    if context.output.is_human_readable() {
        print_note("This link signs one browser in, within a minute.");
        if context.output.is_terminal && !args.no_open {
            open_in_browser(&cell(&link, "/url"));
        }
    }
    Ok(())
}

/// Starts the default browser, if there is one. Only HTTP(S) URLs are opened, because `url` is untrusted input.
fn open_in_browser(url: &str) {
    if url.starts_with("http://") || url.starts_with("https://") {
        // The browser gets its own process group, so that Ctrl-C does not end it.
        let spawn_result = Command::new("xdg-open")
            .arg(url)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        drop(spawn_result);
    }
}
