//! `ampora dashboard`: prints a login link and opens it in the browser.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use ampora_api_types::session::{CREATE_LOGIN_LINK, LoginLink};
use clap::Args;

use super::CommandContext;
use super::cells::cell;
use super::output::{Renderers, print_note};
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
pub(super) struct OpenArgs {
    /// Only print the link; this is the default outside a terminal
    #[arg(long)]
    no_open: bool,
}

impl OpenArgs {
    /// Opens `url` in the browser, unless the user does not want that or the output is not a terminal.
    pub(super) fn open(self, context: &CommandContext, url: &str) {
        if context.output.is_terminal && !self.no_open {
            open_in_browser(url);
        }
    }
}

const LINK: Renderers<LoginLink> =
    Renderers { text: |link, _| format!("{}\n", cell(&link.url)), names: |link| vec![cell(&link.url)] };

pub(super) async fn run(context: &CommandContext, args: OpenArgs) -> Result<(), CliError> {
    let link = context.client.call(CREATE_LOGIN_LINK.call()).await?;
    context.show(&link, LINK)?;
    if context.output.is_human_readable() {
        print_note("This link signs one browser in, within a minute.");
        args.open(context, &cell(&link.body.url));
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
