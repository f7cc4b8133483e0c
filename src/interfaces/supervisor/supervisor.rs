//! The main loop: turns events into inputs of the state machine (`Machine`), and carries out its effects.

use std::collections::VecDeque;
use std::future::pending;
use std::net::Ipv4Addr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy;
use ampora_base::tasks::Tasks;
use ampora_packaging::{CollectorChoice, Fault};
use ampora_proto::capabilities::agent;
use ampora_proto::wire::{
    AgentDisconnect, AgentToServer, CommandType, ComponentHealth, ConnectionSettingsOffers, CustomCapabilities,
    CustomMessage, ServerToAgent, TelemetryConnectionSettings,
};
use ampora_time::Clock as _;
use anyhow::{Context as _, Result};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::collector::{self, Endpoint, Event, Launch};
use crate::composition::RuntimeParameters;
use crate::link::{Link, new_uid};
use crate::machine::{
    CheckDepth, CheckedConfig, Effect, Failure, Input, Machine, Record, RemoteConfig, Rules, choice_of,
};
use crate::packages::{Packages, Trust};
use crate::settings::Settings;
use crate::storage::{DESCRIPTION, OWN_TELEMETRY, Storage};
use crate::{description, guard};

const NO_STATUS: &str = "";

const QUEUE_LENGTH: usize = 16;
/// The minimum time that a collector gets to become healthy.
const HEALTH_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// How long the very first connection waits for the collector to describe itself. Groups select by that description.
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(10);
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(3);

/// The handles of the collector process.
struct Running {
    /// Dropping this stops the collector.
    stop: Option<oneshot::Sender<()>>,
    messages: mpsc::Sender<ServerToAgent>,
}

/// An [`Effect::Check`] that is under way.
struct Check {
    choice: Option<CollectorChoice>,
    result: LocalBoxFuture<'static, Result<Launch, Failure>>,
}

struct Supervisor {
    settings: Arc<Settings>,
    machine: Machine,
    storage: Storage,
    packages: Packages,
    parameters: RuntimeParameters,
    /// Everything that the server should know.
    state: watch::Sender<AgentToServer>,
    /// The description and the components of the last collector.
    described: AgentToServer,
    has_connected: bool,
    server_capabilities: Option<CustomCapabilities>,
    custom_messages: mpsc::Sender<CustomMessage>,
    listener: Arc<TcpListener>,
    events: mpsc::Sender<Event>,
    check: Option<Check>,
    /// The result of the last successful check, which `Effect::Start` launches.
    checked: Option<Launch>,
    running: Option<Running>,
}

/// Runs until SIGTERM or SIGINT.
pub(crate) async fn run(mut settings: Settings, trust: Trust) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // A handler stays installed after its stream is dropped, so these signals have no effect.
    for kind in [SignalKind::hangup(), SignalKind::alarm(), SignalKind::user_defined1(), SignalKind::user_defined2()] {
        drop(signal(kind)?);
    }
    if trust.has_keys() && settings.has(agent::ACCEPTS_REMOTE_CONFIG) {
        settings.capabilities |= agent::ACCEPTS_PACKAGES | agent::REPORTS_PACKAGE_STATUSES;
    }
    let (event_sender, mut events) = mpsc::channel(QUEUE_LENGTH);
    let (custom_sender, custom_messages) = mpsc::channel(QUEUE_LENGTH);
    let (received_sender, mut received) = mpsc::channel(1);
    let mut supervisor = Supervisor::open(Arc::new(settings), trust, event_sender, custom_sender).await?;
    let process_lock = guard::wait_for_former_collector(&supervisor.settings).await;
    if let Err(error) = &process_lock {
        tracing::warn!("cannot make sure that no former collector runs: {error}");
    }
    supervisor.packages_changed();
    supervisor.set_health("StatusStarting", String::new());
    if supervisor.described.agent_description.is_some() {
        supervisor.describe();
    }
    let link =
        Link::new(Arc::clone(&supervisor.settings), supervisor.state.subscribe(), custom_messages, received_sender);
    let link = Tasks::new().spawn(link.run());
    let mut description_timeout = pin!(sleep(DESCRIPTION_TIMEOUT).fuse());
    loop {
        let pause = supervisor.machine.deadline().map(|at| Duration::from_millis(at.ms_since(SystemClock.boot_time())));
        let check = async {
            let Some(check) = &mut supervisor.check else { return pending().await };
            (&mut check.result).await
        };
        tokio::select! {
            // Check the signals first: a collector that exits on the same signal must not count as failed.
            biased;
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            Some(event) = events.recv() => supervisor.handle_collector_event(event),
            result = check => supervisor.end_check(result),
            Some(message) = received.recv() => supervisor.handle_server_message(message),
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => supervisor.handle(Input::Tick),
            () = &mut description_timeout => supervisor.describe(),
            () = supervisor.packages.advance() => supervisor.packages_changed(),
        }
    }
    tracing::info!("shutting down");
    drop(received);
    if supervisor.running.take().is_some() {
        while let Some(Event::Message(_)) = events.recv().await {}
    }
    // The server recognizes this exact text, which the stock supervisor sends.
    supervisor.set_health(NO_STATUS, "Supervisor is shutdown".to_owned());
    supervisor.state.send_modify(|state| state.agent_disconnect = Some(AgentDisconnect {}));
    let _ = timeout(GOODBYE_TIMEOUT, link).await;
    Ok(())
}

impl Supervisor {
    async fn open(
        settings: Arc<Settings>,
        trust: Trust,
        events: mpsc::Sender<Event>,
        custom_messages: mpsc::Sender<CustomMessage>,
    ) -> Result<Self> {
        let random = uuid::Builder::from_unix_timestamp_millis(SystemClock.wall_time().as_ms(), &entropy::bytes());
        let storage = Storage::open(&settings.storage, settings.instance_id.unwrap_or(random.into_uuid()))
            .with_context(|| format!("cannot use the storage directory {}", settings.storage.display()))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, settings.opamp_server_port)).await;
        let listener = listener.context("cannot listen on agent.opamp_server_port")?;
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let rules = Rules {
            apply_ms: ms(settings.config_apply_timeout),
            health_timeout_ms: ms(HEALTH_TIMEOUT_MIN
                .max(settings.bootstrap_timeout)
                .max(settings.config_apply_timeout)),
            takes_packages: settings.has(agent::ACCEPTS_PACKAGES),
        };
        let record =
            if settings.has(agent::ACCEPTS_REMOTE_CONFIG) { storage.record().clone() } else { Record::default() };
        let uid = storage.uid;
        let capabilities = settings.capabilities;
        tracing::info!(%uid, version = env!("CARGO_PKG_VERSION"), "starting");
        let state = AgentToServer { instance_uid: uid.as_bytes().to_vec().into(), capabilities, ..Default::default() };
        Ok(Self {
            machine: Machine::new(rules, record),
            packages: Packages::open(Arc::clone(&settings), trust),
            parameters: RuntimeParameters {
                uid,
                telemetry: own_telemetry(&settings, storage.read(OWN_TELEMETRY).unwrap_or_default()),
                port: listener.local_addr()?.port(),
                token: format!("Bearer {}", hex::encode(entropy::bytes::<32>())),
            },
            state: watch::Sender::new(state),
            described: storage.read(DESCRIPTION).unwrap_or_default(),
            has_connected: false,
            server_capabilities: None,
            custom_messages,
            listener: Arc::new(listener),
            events,
            check: None,
            checked: None,
            running: None,
            storage,
            settings,
        })
    }

    fn handle(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        let needed = self.machine.needed();
        while let Some(input) = inputs.pop_front() {
            for effect in self.machine.handle(SystemClock.boot_time(), input) {
                inputs.extend(self.carry_out(effect));
            }
        }
        if self.machine.needed() != needed {
            self.packages_changed();
        }
    }

    fn carry_out(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Save(record) => {
                if let Err(error) = self.storage.save(*record) {
                    tracing::error!("cannot write to the storage directory: {error}");
                    return Some(Input::SaveFailed);
                }
            }
            Effect::Check { remote_config, depth } => self.check = Some(self.begin_check(remote_config, depth)),
            Effect::Stop => {
                tracing::info!("stopping the collector");
                self.running.iter_mut().for_each(|running| running.stop = None);
                self.set_health("StatusStopping", String::new());
            }
            Effect::Start => self.start(),
            Effect::Report(status) => {
                let hash = hex::encode(&status.last_remote_config_hash);
                let error = &status.error_message;
                tracing::info!(hash, error, "the configuration is {:?}", status.status());
                self.report(agent::REPORTS_REMOTE_CONFIG, |state| &mut state.remote_config_status, Some(status));
            }
        }
        None
    }

    fn begin_check(&self, remote_config: RemoteConfig, depth: CheckDepth) -> Check {
        let choice = choice_of(&remote_config)
            .map_err(|error| Failure(Fault::Refused, format!("{}: {error}", CollectorChoice::FILE_NAME)));
        let program = choice.clone().and_then(|choice| self.packages.program(choice.as_ref()));
        let settings = Arc::clone(&self.settings);
        let validation = (depth != CheckDepth::Read).then(|| self.parameters.clone());
        let min_version = if depth == CheckDepth::ValidateWithMinVersion { self.packages.min_version() } else { None };
        let result = async move { Launch::check(settings, program?, remote_config, validation, min_version).await };
        Check { choice: choice.ok().flatten(), result: result.boxed_local() }
    }

    fn end_check(&mut self, result: Result<Launch, Failure>) {
        let choice = self.check.take().and_then(|check| check.choice);
        if let Err(failure) = &result {
            tracing::warn!("cannot start a collector: {}", failure.message());
            if failure.0 == Fault::Checksum
                && let Some(choice) = choice
            {
                self.packages.discard(&choice, failure);
                self.packages_changed();
            }
            if self.running.is_none() {
                self.set_health(NO_STATUS, failure.message());
                self.describe();
            }
        }
        let answer = result
            .as_ref()
            .map(|launch| CheckedConfig { has_pipelines: launch.composition.has_pipelines })
            .map_err(Failure::clone);
        self.checked = result.ok();
        self.handle(Input::Checked(answer));
    }

    fn start(&mut self) {
        let launch = self.checked.take().expect("the machine checks a configuration before it starts it");
        let files = launch.composition.files(&self.settings, &self.parameters);
        self.storage.show_effective(&files);
        let process = launch.start(&self.settings, &files);
        let (stop, stopped) = oneshot::channel();
        let (messages, to_collector) = mpsc::channel(QUEUE_LENGTH);
        let listener = Arc::clone(&self.listener);
        let token = self.parameters.token.clone();
        let endpoint = Endpoint { listener, token, events: self.events.clone(), to_collector };
        Tasks::new().spawn(collector::supervise(Arc::clone(&self.settings), process, endpoint, stopped));
        self.running = Some(Running { stop: Some(stop), messages });
        self.tell_collector(self.server_capabilities.clone(), None);
    }

    fn handle_collector_event(&mut self, event: Event) {
        let is_stopping = self.running.as_ref().is_some_and(|running| running.stop.is_none());
        match event {
            Event::Message(_) if is_stopping => {}
            Event::Message(message) => self.handle_extension_message(*message),
            Event::Exited(exit) => {
                self.running = None;
                let detail = exit.describe("the collector");
                if !is_stopping {
                    tracing::error!(code = exit.code, "the collector has exited unexpectedly; see agent.log");
                    self.set_health(NO_STATUS, detail.clone());
                    self.describe();
                }
                self.handle(Input::Exited(detail));
            }
        }
    }

    fn handle_extension_message(&mut self, message: AgentToServer) {
        let is_described = message.agent_description.is_some() || message.available_components.is_some();
        if message.agent_description.is_some() {
            self.described.agent_description = message.agent_description;
        }
        // An empty list of components is only their hash, and the full list follows. Wait for it, so that the server
        // gets a new version and its components together.
        let awaits_components =
            message.available_components.as_ref().is_some_and(|available| available.components.is_empty());
        if is_described && !awaits_components {
            if message.available_components.is_some() {
                self.described.available_components = message.available_components;
            }
            self.storage.write_optional(DESCRIPTION, &self.described.encode_to_vec());
            self.describe();
        }
        self.report(agent::REPORTS_EFFECTIVE_CONFIG, |state| &mut state.effective_config, message.effective_config);
        self.report(agent::REPORTS_STATUS, |state| &mut state.custom_capabilities, message.custom_capabilities);
        if message.custom_message.is_some_and(|custom| self.custom_messages.try_send(custom).is_err()) {
            tracing::warn!("dropping a custom message, because too many wait for the server");
        }
        if let Some(health) = message.health {
            let input = description::read_health(&health);
            self.report(agent::REPORTS_HEALTH, |state| &mut state.health, Some(health));
            self.handle(input);
        }
    }

    fn handle_server_message(&mut self, message: ServerToAgent) {
        if !std::mem::replace(&mut self.has_connected, true) {
            self.storage.write_optional(ampora_enroll::CONNECTED_MARKER, &[]);
        }
        let is_restart = message.command.is_some_and(|command| command.r#type == CommandType::Restart as i32);
        let mut restarts = is_restart && self.settings.has(agent::ACCEPTS_RESTART_COMMAND);
        if restarts {
            tracing::info!("received the command to restart");
        }
        if let Some(uid) = new_uid(&message).filter(|uid| *uid != self.storage.uid) {
            tracing::info!(%uid, "received a new uid");
            self.storage.uid = uid;
            self.parameters.uid = uid;
            restarts = true;
            if let Err(error) = self.storage.write_stock_files() {
                tracing::error!("cannot store the new uid: {error}");
            }
            self.state.send_modify(|state| state.instance_uid = uid.as_bytes().to_vec().into());
            self.describe();
        }
        let offers = *message.connection_settings.unwrap_or_default();
        let has_signal = offers.own_metrics.is_some() || offers.own_logs.is_some() || offers.own_traces.is_some();
        let telemetry = own_telemetry(&self.settings, offers);
        if has_signal && telemetry != self.parameters.telemetry {
            self.storage.write_optional(OWN_TELEMETRY, &telemetry.encode_to_vec());
            self.parameters.telemetry = telemetry;
            restarts = true;
        }
        if self.settings.has(agent::ACCEPTS_PACKAGES)
            && let Some(offer) = message.packages_available
        {
            self.packages.take_offer(*offer);
            self.packages_changed();
        }
        if self.settings.has(agent::ACCEPTS_REMOTE_CONFIG)
            && let Some(mut remote_config) = message.remote_config
        {
            tracing::info!(hash = hex::encode(&remote_config.config_hash), "received a configuration");
            remote_config.config.get_or_insert_default();
            self.handle(Input::Offer(remote_config));
        }
        // Restart after handling the offer, so that the two together cause only one restart.
        if restarts {
            self.handle(Input::Restart);
        }
        if message.custom_capabilities.is_some() {
            self.server_capabilities.clone_from(&message.custom_capabilities);
        }
        self.tell_collector(message.custom_capabilities, message.custom_message);
    }

    fn tell_collector(&self, custom_capabilities: Option<CustomCapabilities>, custom_message: Option<CustomMessage>) {
        if custom_capabilities.is_some() || custom_message.is_some() {
            let instance_uid = self.state.borrow().instance_uid.clone();
            let message = ServerToAgent { instance_uid, custom_capabilities, custom_message, ..Default::default() };
            if self.running.as_ref().is_some_and(|running| running.messages.try_send(message).is_err()) {
                tracing::warn!("dropping a custom message, because too many wait for the collector");
            }
        }
    }

    fn packages_changed(&mut self) {
        self.packages.reconcile(&self.machine.needed());
        self.report(
            agent::REPORTS_PACKAGE_STATUSES,
            |state| &mut state.package_statuses,
            Some(self.packages.statuses()),
        );
        self.handle(Input::Stored(self.packages.stored()));
    }

    fn describe(&self) {
        let AgentToServer { agent_description, available_components, .. } = self.described.clone();
        let description =
            description::complete(&self.settings, self.storage.uid, agent_description.unwrap_or_default());
        self.report(agent::REPORTS_STATUS, |state| &mut state.agent_description, Some(description));
        self.report(agent::REPORTS_AVAILABLE_COMPONENTS, |state| &mut state.available_components, available_components);
    }

    /// Reports the health on behalf of a collector that is not running, or is starting or stopping.
    fn set_health(&self, status: &str, last_error: String) {
        let health = ComponentHealth { status: status.to_owned(), last_error, ..Default::default() };
        self.report(agent::REPORTS_HEALTH, |state| &mut state.health, Some(health));
    }

    /// Sets a field of the state that is sent to the server, if there is a value and the agent has the capability to
    /// report it.
    fn report<T: PartialEq>(&self, capability: u64, part: fn(&mut AgentToServer) -> &mut Option<T>, value: Option<T>) {
        if value.is_some() && self.settings.has(capability) {
            self.state.send_if_modified(|state| std::mem::replace(part(state), value) != *part(state));
        }
    }
}

/// Returns the destinations in an offer for which the agent has the capability.
fn own_telemetry(settings: &Settings, offers: ConnectionSettingsOffers) -> ConnectionSettingsOffers {
    let signal = |offer: Option<TelemetryConnectionSettings>, capability| {
        offer.filter(|offer| settings.has(capability) && !offer.destination_endpoint.is_empty())
    };
    ConnectionSettingsOffers {
        own_metrics: signal(offers.own_metrics, agent::REPORTS_OWN_METRICS),
        own_logs: signal(offers.own_logs, agent::REPORTS_OWN_LOGS),
        own_traces: signal(offers.own_traces, agent::REPORTS_OWN_TRACES),
        ..Default::default()
    }
}
