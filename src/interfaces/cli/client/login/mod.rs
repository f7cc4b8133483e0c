//! `ampora login` and `ampora logout`: start and end the session of a context.
//!
//! The user signs in to the dashboard in any way, and confirms there. The page then hands over a code, which works only
//! together with a verifier that only this process knows.

mod loopback;

use std::io;
use std::path::{self, PathBuf};

use ampora_api_types::problem::Code;
use ampora_api_types::session::{REDEEM_LOGIN_CODE, Redemption, SHOW_PROVIDER, SHOW_SESSION, SIGN_OUT, SessionToken};
use ampora_base::access::secrets;
use ampora_base::entropy;
use clap::Args;

use self::loopback::Loopback;
use super::cells::cell;
use super::connect::{self, TokenLookup};
use super::contexts::file::{Context, Contexts};
use super::dashboard::OpenArgs;
use super::error::ClientError;
use super::output::print_note;
use super::token_file::read_trimmed;
use super::{CommandContext, with_settings};
use crate::args::{ClientArgs, ConnectionArgs};
use crate::{CliError, ProcessContext, print};

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Address of the dashboard [default: that of the current context]
    #[arg(value_name = "URL")]
    address: Option<String>,
    /// Read a code that the browser shows, for a browser on another machine
    #[arg(long)]
    paste: bool,
    /// Save the API token in this file instead of signing in; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "paste")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    open: OpenArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Runs `ampora login`.
///
/// # Errors
/// Fails if the node cannot be reached, the user does not sign in, or the context cannot be saved.
pub(crate) fn login(args: LoginArgs, leading_args: ConnectionArgs, process: &ProcessContext) -> Result<(), CliError> {
    let LoginArgs { address, paste, token_file, open, connection } = args;
    let connection = connection.or(leading_args);
    let (name, mut saved) = choose_context(address, &connection.client, process)?;
    saved.token = token_file.as_deref().map(read_trimmed).transpose()?.or_else(|| connection.client.token.clone());
    let settings = connect::from_context(&name, &saved, ClientArgs::default())?;
    let SessionToken { session, token } = with_settings(settings, &connection, process, async |context| {
        if let Some(token) = saved.token.clone() {
            return Ok(SessionToken { session: context.client.call(SHOW_SESSION.call()).await?.body, token });
        }
        sign_in_by_browser(context, paste, open).await
    })?;
    let until = session.expires_at.as_ref().map(|at| format!(", until {}", cell(at))).unwrap_or_default();
    let user = cell(&session.name);
    let role = cell(&session.role);
    let team = session.team.as_ref().map(|team| format!(" in team {}", cell(team))).unwrap_or_default();
    let mut text = format!("signed in as {user} ({role}{team}){until}; the current context is {}\n", cell(&name));
    for other in session.choices.iter().filter(|choice| choice.team != session.team) {
        let option =
            other.team.as_ref().map_or_else(|| "--no-team".to_owned(), |team| format!("--team {}", cell(team)));
        text += &format!("`ampora context use {} {option}` makes you {} there\n", cell(&name), cell(&other.role));
    }
    Contexts::update(process, |contexts| {
        let user = Some(session.name.to_string());
        let expires_at = session.expires_at;
        let team = session.team.as_deref().map(str::to_owned);
        contexts.by_name.insert(name.clone(), Context { token: Some(token), user, team, expires_at, ..saved });
        contexts.current = Some(name);
        Ok(())
    })?;
    print(&text)
}

/// Returns the context to sign in to, with its name. If a saved context has this address, its name, CA file and client
/// certificate are reused.
fn choose_context(
    address: Option<String>,
    options: &ClientArgs,
    process: &ProcessContext,
) -> Result<(String, Context), CliError> {
    let contexts = Contexts::load(process)?;
    let (name, mut context) = if let Some(address) = address.as_ref().or(options.url.as_ref()) {
        let url = connect::parse_url(address, "URL")?;
        let address = url.as_str().trim_end_matches('/');
        let known = contexts.by_name.iter().find(|(_, context)| context.url == address);
        let (name, context) = known.map_or_else(
            || (url.authority().to_owned(), Context { url: address.to_owned(), ..Context::default() }),
            |(name, context)| (name.clone(), context.clone()),
        );
        (options.context.clone().unwrap_or(name), context)
    } else {
        let name = contexts.chosen(options.context.as_deref(), process);
        let name = name.ok_or(CliError::Usage("name the cluster, as in `ampora login https://ampora.example.com`"))?;
        (name.to_owned(), contexts.get(name)?.clone())
    };
    for (saved, option, variable) in [
        (&mut context.ca_file, &options.ca_file, "AMPORA_CA_FILE"),
        (&mut context.client_cert, &options.client_cert, "AMPORA_CLIENT_CERT"),
    ] {
        if let Some(path) = option.clone().or_else(|| process.variable(variable).map(PathBuf::from)) {
            *saved = Some(path::absolute(&path).map_err(|source| ClientError::File { path, source })?);
        }
    }
    Ok((name, context))
}

async fn sign_in_by_browser(context: &CommandContext, paste: bool, open: OpenArgs) -> Result<SessionToken, CliError> {
    // A wrong address should fail here, and not in the browser.
    context.client.call(SHOW_PROVIDER.call()).await?;
    let verifier = hex::encode(entropy::bytes::<32>());
    let challenge = hex::encode(secrets::hash(&verifier));
    let page = format!("{}/sign-in/command-line?challenge={challenge}", context.client.base_url());
    let redeem = async |code: &str| {
        let body = Redemption { code: code.trim().to_owned(), verifier: verifier.clone() };
        context.client.call_anonymously(REDEEM_LOGIN_CODE.call().body(&body)).await.map(|reply| reply.body)
    };
    if paste {
        print_note(&format!("Open this page in a browser, and paste the code that it shows:\n\n  {page}\n"));
        let code = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
        return Ok(redeem(&code).await?);
    }
    let loopback = Loopback::open().await?;
    let page = format!("{page}&port={}", loopback.port);
    print_note(&format!("Confirm in a browser on this machine, or run this again with --paste:\n\n  {page}\n"));
    open.open(context, &page);
    loopback.wait(redeem).await
}

/// Runs `ampora logout`. The token is forgotten even if the node cannot end the session.
///
/// # Errors
/// Fails if there is no such context, or if the session may still be valid.
pub(crate) fn logout(connection: ConnectionArgs, process: &ProcessContext) -> Result<(), CliError> {
    if connection.client.url.is_some() || connection.client.token.is_some() {
        return Err(CliError::Usage("`ampora logout` ends the session of a context: name it with --context"));
    }
    let contexts = Contexts::load(process)?;
    let name = contexts.chosen(connection.client.context.as_deref(), process);
    let name = name.ok_or(CliError::Usage("there is no current context: name one with --context"))?;
    let saved = contexts.get(name)?;
    let settings = connect::from_context(name, saved, connection.client.clone())?;
    Contexts::update(process, |contexts| {
        let signed_out = Context { token: None, user: None, team: None, expires_at: None, ..saved.clone() };
        contexts.by_name.insert(name.to_owned(), signed_out);
        Ok(())
    })?;
    if matches!(settings.token, TokenLookup::Found { .. }) {
        with_settings(settings, &connection, process, async |context| {
            match context.client.call(SIGN_OUT.call()).await {
                Err(error) if !error.is_refused_with(Code::Unauthenticated) => Err(error.into()),
                Ok(_) | Err(_) => Ok(()),
            }
        })?;
    }
    print(&format!("signed out of {}\n", cell(name)))
}
