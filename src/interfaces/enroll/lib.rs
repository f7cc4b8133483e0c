//! The command `enroll`: gets a credential for the supervisor on this host, and writes the supervisor's configuration,
//! which this crate calls the *supervisor's file*. There are two supervisors: the *stock* one is the upstream
//! `opampsupervisor`, and Ampora's *own* is `ampora-supervisor`.
//!
//! The host creates its secret or key, and stores it as *pending* before it asks the cluster. It changes the files that
//! the supervisor reads only after the answer. The cluster accepts the previous credential until the new one is used,
//! and answers a repeated request in the same way. The command can therefore be interrupted anywhere, and run again.

mod collector;
mod credential;
mod files;
mod own;
mod pod;
mod proxy;
mod request;
mod service;
mod supervisor;
mod switch;
mod systemd;
mod tokens;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use ampora_base::access::issuance::{Issued, Request};
use ampora_base::clock::SystemClock;
use ampora_base::entropy;
use ampora_base::net::trust::TrustError;
use ampora_base::terminal::{escape, parse_label, print, print_note};
use ampora_proto::identity::uuid_v7;
use ampora_time::Clock;
use ampora_time::duration::parse_seconds_or_zero;
use ampora_time::timestamp::parse_rfc3339;
use clap::Args;
use url::Url;

use self::credential::{CredentialFiles, Identity, PrivateCredential};
use self::files::Owner;
use self::own::OwnCommand;
pub use self::own::{CONNECTED_MARKER, OwnArgs};
pub use self::proxy::Proxy;
use self::supervisor::SupervisorFile;

/// The environment variables of the process.
pub type Environment = BTreeMap<String, String>;

/// The maximum size of the file with a token.
const TOKEN_BYTES_MAX: u64 = 48 * 1024;

/// Arguments of `enroll`.
#[derive(Debug, Args)]
pub struct EnrollArgs {
    /// Address for agents; with ws:// or wss:// the supervisor uses WebSocket, else it polls [default: from its file]
    // The name `url` is taken by the address of the API.
    #[arg(long = "url", value_name = "URL", value_parser = request::parse_endpoint)]
    endpoint: Option<Url>,
    /// File with an enrollment token or a JWT; `-` for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// CA certificates for a wss or https address, PEM [default: those in the supervisor's file, or the system's]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Get a client certificate instead of a secret; it needs TLS up to the node
    #[arg(long)]
    certificate: bool,
    /// Replace the secret or key; with a token, the agent also gets that token's labels
    #[arg(long)]
    rotate: bool,
    /// Enroll as a new agent, such as after a revocation or on a cloned host
    #[arg(long, conflicts_with = "rotate")]
    new_identity: bool,
    /// Write and start the systemd units, with a timer that renews a certificate
    #[arg(long)]
    install: bool,
    /// Replace the service of a running collector, and keep its pipelines [default: the one that runs otelcol]
    #[arg(long, value_name = "SERVICE", requires = "install")]
    take_over: Option<Option<String>>,
    /// Run the supervisor in the foreground, as in a pod, and keep enrolling; it starts without the cluster if it can
    #[arg(long, conflicts_with_all = ["install", "certificate", "rotate", "new_identity", "retry_for"])]
    run: bool,
    /// Configuration for the collector until the supervisor first reaches the cluster; the file need not exist
    #[arg(long, value_name = "FILE", requires = "run")]
    fallback: Option<PathBuf>,
    /// Label that the agent reports, unless the token sets this key; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// How long to keep trying while the cluster is busy or does not answer
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_seconds_or_zero)]
    #[arg(default_value_if("run", "true", "0"))]
    retry_for: u64,
    /// File of the supervisor, which is created or changed
    #[arg(long, value_name = "FILE", default_value = "/etc/opampsupervisor/config.yaml", help_heading = PATHS_HEADING)]
    pub supervisor_config: PathBuf,
    /// Program of the supervisor [default: opampsupervisor in PATH]
    #[arg(long, value_name = "FILE", help_heading = PATHS_HEADING)]
    supervisor: Option<PathBuf>,
    /// Program of the collector [default: from the supervisor's file, or otelcol-contrib or otelcol in PATH]
    #[arg(long, value_name = "FILE", help_heading = PATHS_HEADING)]
    collector: Option<PathBuf>,
    /// Directory in which the supervisor keeps its state [default: from its file, or /var/lib/otelcol/supervisor]
    #[arg(long, value_name = "DIR", help_heading = PATHS_HEADING)]
    storage_dir: Option<PathBuf>,
    /// Directory for the systemd units
    #[arg(long, value_name = "DIR", default_value = "/etc/systemd/system", help_heading = PATHS_HEADING)]
    unit_dir: PathBuf,
}

const PATHS_HEADING: &str = "Paths";

/// The reason why a host was not enrolled.
#[derive(Debug, thiserror::Error)]
pub enum EnrollError {
    /// A file cannot be read or written.
    #[error("cannot use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The token cannot be read.
    #[error("cannot read {}", .0.display())]
    Token(PathBuf, #[source] io::Error),
    /// The runtime did not start.
    #[error("cannot start the runtime")]
    Runtime(#[source] io::Error),
    /// Writing to standard output failed.
    #[error("cannot write to standard output")]
    Output(#[source] io::Error),
    /// The options, or the host's files or programs, prevent enrolling. The text says why.
    #[error("{0}")]
    Host(String),
    /// The TLS files cannot be used.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// A key cannot be created or read.
    #[error("cannot use the key of the agent")]
    Key(#[from] rcgen::Error),
    /// The cluster has not answered.
    #[error(
        "cannot reach the cluster (check --url, which comes from opamp.public_url, and --ca-file for a private CA)"
    )]
    Unreachable(#[from] reqwest::Error),
    /// The cluster cannot issue a credential now.
    #[error("{0}; run the command again later")]
    Unavailable(String),
    /// The cluster has refused the request.
    #[error("{0}")]
    Refused(String),
}

struct Enrolled<'a> {
    identity: Identity,
    issued: Issued,
    file: SupervisorFile<'a>,
    proxy: Option<Proxy>,
    /// Whether the supervisor has yet to be started with the new files.
    needs_restart: bool,
}

/// Runs the command. `own` has the additional options of `ampora-supervisor enroll`, and is `None` for `ampora enroll`.
///
/// # Errors
/// Fails if the host was not enrolled, or its supervisor does not run.
pub fn run(args: &EnrollArgs, own: Option<&OwnArgs>, environment: &Environment) -> Result<(), EnrollError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(EnrollError::Runtime)?;
    if args.run {
        return runtime.block_on(pod::run(args, environment));
    }
    let for_own = own.filter(|own| !own.stock);
    if for_own.is_some() && args.supervisor.is_some() {
        return Err(EnrollError::Host("--supervisor names the stock supervisor: add --stock, or leave it out".into()));
    }
    let enrolled = runtime.block_on(enroll(args, own, read_token(args)?, environment))?;
    if args.install
        && let Some(own) = for_own
    {
        own.note_obstacles(&enrolled.file.storage());
    }
    report(&enrolled, &start_command(args, for_own.is_some(), &enrolled.file.path))
}

/// Returns the command with which the user starts the supervisor with the file `settings`. If `ampora-supervisor` is
/// involved and a unit is installed, that is a restart of the service, so that no second supervisor runs beside it.
fn start_command(args: &EnrollArgs, is_for_own: bool, settings: &Path) -> String {
    match files::read(&args.unit_dir.join(service::SUPERVISOR)).ok().flatten() {
        Some(unit) if is_for_own || OwnCommand::in_unit(&unit).is_some() => {
            format!("systemctl restart {}", service::SUPERVISOR)
        }
        _ if is_for_own => format!("ampora-supervisor run --config {}", settings.display()),
        _ => format!("opampsupervisor --config {}", settings.display()),
    }
}

/// Returns the text of `--token-file`, without the white space around it.
fn read_token(args: &EnrollArgs) -> Result<Option<String>, EnrollError> {
    let Some(path) = &args.token_file else { return Ok(None) };
    let text = if path == Path::new("-") {
        ampora_files::read_text(io::stdin(), TOKEN_BYTES_MAX)
    } else {
        File::open(path).and_then(|file| ampora_files::read_text(file, TOKEN_BYTES_MAX))
    };
    text.map(|text| Some(text.trim().to_owned())).map_err(|error| EnrollError::Token(path.clone(), error))
}

/// Returns the value of an environment variable, unless it is empty.
fn variable<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    environment.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

fn supervisor_program(args: &EnrollArgs, environment: &Environment) -> Option<PathBuf> {
    args.supervisor.clone().or_else(|| files::find_program("opampsupervisor", environment))
}

async fn enroll<'a>(
    args: &EnrollArgs,
    own: Option<&OwnArgs>,
    token: Option<String>,
    environment: &'a Environment,
) -> Result<Enrolled<'a>, EnrollError> {
    let keys = own.map_or(Ok(None), OwnArgs::read_keys)?;
    let path = files::absolute(&args.supervisor_config)?;
    let _lock = files::lock_directory_of(&path)?;
    files::check_path_is_trusted(&path, 0, environment)?;
    let supervisor = supervisor_program(args, environment);
    let mut file = SupervisorFile::read(&path, supervisor.as_deref(), environment)?;
    let units = args.install.then(|| service::Units::check(args, own, supervisor.as_deref(), &file)).transpose()?;
    file.apply(args, units.as_ref().and_then(|units| units.replaced.as_ref()))?;
    let owner = units.as_ref().map_or_else(|| Ok(Owner::of(&file.storage())), |units| units.owner(&file))?;
    if args.install || owner.is_some() {
        let user = Owner::of(&file.storage()).or(owner).map_or(0, |owner| owner.user);
        files::check_path_is_trusted(&file.storage(), user, environment)?;
    }
    let credentials = CredentialFiles::beside(&path, owner);

    let proxy = Proxy::for_url(&request::url(&file)?, environment);
    let mut token_places = file.token_references();
    let has_token_file = |path: &&PathBuf| path.is_file() && token.as_deref().is_some_and(tokens::contains_token);
    token_places.extend(args.token_file.iter().filter(has_token_file).map(|path| path.display().to_string()));

    let identity = choose_identity(args, &file, &credentials, token.is_some())?;
    let proof = identity.material.as_ref().map(PrivateCredential::public_part).transpose()?;
    let request = Request { instance_uid: identity.uid, token, proof };
    let answer = request::send(&file, args, proxy.as_ref(), &request).await;
    let issued = answer.inspect_err(|error| {
        // After any other error, the cluster may have stored the credential.
        if matches!(error, EnrollError::Refused(_)) {
            credentials.discard_pending();
        }
    })?;

    let mut needs_restart = credentials.has_pending();
    needs_restart |= credentials.store(identity.material.as_ref(), &issued, args.ca_file.as_deref(), &mut file)?;
    needs_restart |= own.zip(keys).map_or(Ok(false), |(own, keys)| own.store_keys(&keys))?;
    let has_neighbor = units.as_ref().is_some_and(|units| !units.neighbors.is_empty());
    if units.as_ref().is_some_and(service::Units::takes_over) {
        credentials.use_metrics_port(&mut file);
    } else if has_neighbor || file.is_new() && collector::is_metrics_port_taken() {
        credentials.avoid_metrics_port(&mut file)?;
    }
    needs_restart |= file.write(issued.instance_uid)?;
    credentials.remove_replaced(identity.is_certificate())?;
    if identity.material.is_some() && credentials.has_pending() {
        token_places.extend(file.has_token().then(|| file.path.display().to_string()));
        for place in token_places {
            print_note(&format!("This host no longer needs the token in {place}: remove it."));
        }
    }
    if let Some(units) = &units {
        needs_restart |= proxy.as_ref().map_or(Ok(false), |proxy| units.write_proxy_settings(proxy))?;
        let installed = units.install(&mut file, &credentials, needs_restart);
        // Schedule the renewal even if the installation has failed, for example in taking over a collector.
        let end = issued.expires_at.as_deref().and_then(parse_rfc3339);
        let lifetime_seconds = end.map(|end| end.ms_since(SystemClock.wall_time()) / 1_000);
        installed.and(units.schedule_renewal(&file, owner, lifetime_seconds))?;
    }
    credentials.discard_pending();
    Ok(Enrolled { identity, issued, file, proxy, needs_restart: needs_restart && units.is_none() })
}

/// Returns the uid, and the secret or key, with which to enroll. A new secret or key is first stored as pending.
fn choose_identity(
    args: &EnrollArgs,
    file: &SupervisorFile<'_>,
    credentials: &CredentialFiles,
    has_token: bool,
) -> Result<Identity, EnrollError> {
    let current = credentials.current(file)?;
    // The supervisor prefers the uid in its storage, but a credential is valid only for the uid it was issued to.
    let known_uid = current.as_ref().map(|identity| identity.uid).or(file.stored_uid()?).or(file.configured_uid());
    let wants_certificate = args.certificate || current.as_ref().is_some_and(Identity::is_certificate);
    let current = if args.new_identity { None } else { current };
    if !wants_certificate && file.text(&["server", "auth"]).is_some() {
        return Err(EnrollError::Host(
            "`server.auth` would replace the secret: remove it, or use --certificate".into(),
        ));
    }
    let is_wanted = |identity: &Identity| identity.is_certificate() == wants_certificate;
    let pending = credentials.pending()?;
    if let Some(identity) = pending.filter(is_wanted).or(current.filter(|identity| is_wanted(identity) && !args.rotate))
    {
        return Ok(identity);
    }
    let uid = if args.new_identity { None } else { known_uid };
    let uid = uid.unwrap_or_else(|| uuid_v7(SystemClock.wall_time(), entropy::bytes()));
    let has_header = file.headers().contains_key(http::header::AUTHORIZATION);
    if !(has_token || has_header || wants_certificate) {
        return Ok(Identity { uid, material: None });
    }
    let identity = Identity { uid, material: Some(PrivateCredential::generate(wants_certificate)?) };
    credentials.store_pending(&identity)?;
    Ok(identity)
}

fn report(
    Enrolled { identity, issued, file, proxy, needs_restart }: &Enrolled<'_>,
    start: &str,
) -> Result<(), EnrollError> {
    let credential = match (&identity.material, &issued.expires_at) {
        (None, _) => "no credential, because opamp.auth is open".to_owned(),
        (Some(_), None) => "a secret".to_owned(),
        (Some(_), Some(end)) => format!("a certificate until {}", escape(end)),
    };
    print(format!("agent {} has {credential}\n", issued.instance_uid).as_bytes()).map_err(EnrollError::Output)?;
    if *needs_restart {
        print_note(&format!("Start or restart the supervisor: {start}"));
        if let Some(proxy) = proxy {
            print_note(&format!("It needs the proxy too: set {} in its environment.", proxy.names()));
        }
        if identity.is_certificate() {
            print_note("Run this command daily, which renews the certificate. --install sets up a timer for that.");
        }
        if !file.accepts_remote_config() {
            print_note("The supervisor takes no configurations until `capabilities.accepts_remote_config` is true.");
        }
    }
    Ok(())
}

/// Returns a function that converts an I/O error about `path`.
fn file_error(path: &Path) -> impl Fn(io::Error) -> EnrollError {
    move |source| EnrollError::File { path: path.to_owned(), source }
}
