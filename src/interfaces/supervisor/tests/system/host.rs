//! A folder with a supervisor and its server, and the offers that tests make.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use ampora_packaging::keys::SigningKey;
use ampora_packaging::{CollectorChoice, Manifest, Platform, archive};
use ampora_proto::wire::{
    AgentConfigFile, AgentConfigMap, AgentRemoteConfig, DownloadableFile, Header, Headers, PackageAvailable,
    PackageStatus, PackageStatusEnum, PackagesAvailable, RemoteConfigStatuses, ServerToAgent,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::server::Server;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_ampora-supervisor");

pub(crate) fn key(seed: u8) -> SigningKey {
    SigningKey::from_pem(&SigningKey::new_pem([seed; 32])).unwrap()
}

fn script(name: &str) -> Vec<u8> {
    include_str!("collector.sh").replace("@NAME@", name).into_bytes()
}

fn is_alive(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// A file that the server has.
#[derive(Clone)]
pub(crate) struct Package {
    pub(crate) manifest: Manifest,
    pub(crate) source: DownloadableFile,
}

impl Package {
    pub(crate) fn signed(mut self, key: &SigningKey, change: impl FnOnce(&mut Manifest)) -> Self {
        let mut manifest = self.manifest.clone();
        change(&mut manifest);
        self.source.signature = key.sign(manifest).to_string().into();
        self
    }
}

pub(crate) struct Host {
    pub(crate) server: Server,
    /// The words of the command line.
    pub(crate) command: Vec<String>,
    /// How long [`Self::until`] waits.
    pub(crate) patience_seconds: u32,
    process: Option<Child>,
    dir: TempDir,
}

impl Host {
    /// Prepares a host whose own collector is named `own`, and that trusts the key 1.
    pub(crate) fn new() -> Self {
        Self::with_collector(&script("own"))
    }

    pub(crate) fn with_collector(script: &[u8]) -> Self {
        let words =
            [PROGRAM, "run", "--config=config.yaml", "--trust=keys.pem", "--allow-root", "--allow-writable-keys"];
        let command = words.map(str::to_owned).into();
        let host = Self {
            server: Server::start(),
            command,
            patience_seconds: 30,
            process: None,
            dir: TempDir::new().unwrap(),
        };
        host.write("keys.pem", key(1).public_key().to_pem());
        host.write("collector.sh", script);
        // No thread of this process may have the program open for writing when another one forks.
        assert!(Command::new("cp").arg(host.path("collector.sh")).arg(host.path("own")).status().unwrap().success());
        fs::set_permissions(host.path("own"), Permissions::from_mode(0o755)).unwrap();
        host.set_server(&format!("endpoint: 'ws://{}/v1/opamp'", host.server.address));
        host
    }

    /// Returns a host whose own collector has passed its trial with the configuration `first`.
    pub(crate) fn working() -> Self {
        Self::new().configured()
    }

    pub(crate) fn configured(mut self) -> Self {
        self.start();
        self.apply("first", None);
        self
    }

    pub(crate) fn set_server(&self, keys: &str) {
        let text = format!(
            "server: {{headers: {{X-Opamp: [private]}}, {keys}}}
capabilities: {{accepts_remote_config: true, accepts_restart_command: true}}
agent:
  executable: ./own
  config_apply_timeout: 100ms
  bootstrap_timeout: 30s
  stop_grace_period: 30s
  orphan_detection_interval: 1s
telemetry: {{logs: {{level: debug}}}}
storage: {{directory: store}}"
        );
        self.write("config.yaml", text);
    }

    pub(crate) fn wrap(&mut self, words: &[&str]) {
        self.command.splice(..0, words.iter().map(|word| (*word).to_owned()));
    }

    /// Makes the storage a file system in memory, with these options.
    pub(crate) fn mount_storage(&mut self, options: &str) {
        let script = format!("mkdir store && mount -t tmpfs -o {options} none store && exec \"$@\"");
        self.wrap(&["unshare", "--map-root-user", "--mount", "sh", "-c", &script, "sh"]);
    }

    pub(crate) fn start(&mut self) {
        self.server.script().heard.clear();
        let log = File::options().append(true).create(true).open(self.path("log")).unwrap();
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).current_dir(&self.dir).stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(command.spawn().unwrap());
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.process.as_ref().unwrap()), signal).unwrap();
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.process.as_ref().is_some_and(|process| is_alive(process.id()))
    }

    pub(crate) fn end(&mut self, signal: Signal) {
        if let Some(mut process) = self.process.take() {
            kill_process(Pid::from_child(&process), signal).unwrap();
            process.wait().unwrap();
        }
    }

    /// Returns a path as the supervisor sees it, which may have mounts of its own.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        let own = self.process.as_ref().map(|process| PathBuf::from(format!("/proc/{}/cwd", process.id())));
        own.filter(|it| it.is_dir()).unwrap_or_else(|| self.dir.path().to_owned()).join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    /// Returns the folders of packages, without their hashes.
    pub(crate) fn folders(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path("store/packages")).into_iter().flatten().flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name().into_string().unwrap()).collect();
        names.iter_mut().for_each(|name| name.replace_range(name.find('_').unwrap()..name.find('_').unwrap() + 65, ""));
        names.sort();
        names
    }

    /// Returns the name and the process of the collector that started last, if it is alive.
    pub(crate) fn collector(&self) -> Option<(String, u32)> {
        let starts = self.read("starts");
        let (name, pid) = starts.lines().last()?.split_once(' ')?;
        let pid = pid.parse().ok()?;
        is_alive(pid).then(|| (name.to_owned(), pid))
    }

    #[track_caller]
    pub(crate) fn until<T>(&self, what: &str, found: impl Fn() -> Option<T>) -> T {
        for _ in 0..self.patience_seconds * 100 {
            if let Some(value) = found() {
                return value;
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
        panic!("waiting in vain for {what}:\n{}", self.read("log"));
    }

    #[track_caller]
    pub(crate) fn until_running(&self, name: &str) -> u32 {
        self.until(name, || self.collector().filter(|it| it.0 == name)).1
    }

    /// Gives the server a collector as version 1.0.0.
    pub(crate) fn package(&self, name: &str) -> Package {
        self.package_of(name, &script(name))
    }

    pub(crate) fn package_of(&self, name: &str, bytes: &[u8]) -> Package {
        let file = archive::measure(bytes).unwrap();
        let program = archive::unpack(bytes, std::io::sink()).map_or(file, |unpacked| unpacked.program);
        let (package, platform) = (format!("{name}@1.0.0").parse().unwrap(), Platform::of_this_program());
        let mut script = self.server.script();
        let source = DownloadableFile {
            download_url: format!("http://{}/files/{}", self.server.address, script.files.len()),
            content_hash: file.sha256.0.to_vec().into(),
            headers: Some(Headers { headers: vec![Header { key: "X-File".to_owned(), value: "ticket".to_owned() }] }),
            ..Default::default()
        };
        script.files.push(bytes.to_vec());
        Package { manifest: Manifest { package, platform, file, program }, source }.signed(&key(1), |_| {})
    }

    pub(crate) fn offer_packages(&self, packages: &[&Package]) {
        let available = |Package { manifest, source }: &Package| {
            let hash = manifest.package.hash(manifest.file.sha256).0.to_vec().into();
            (manifest.package.to_string(), PackageAvailable { file: Some(source.clone()), hash, ..Default::default() })
        };
        let packages = packages.iter().copied().map(available).collect();
        let offer = PackagesAvailable { packages, all_packages_hash: "all".into() };
        self.server.say(ServerToAgent { packages_available: Some(offer.into()), ..Default::default() });
    }

    #[track_caller]
    pub(crate) fn until_package(&self, package: &Package, status: PackageStatusEnum) -> PackageStatus {
        self.until(status.as_str_name(), || {
            let mut all = self.server.last(|message| &message.package_statuses)?.packages;
            all.remove(&package.manifest.package.to_string()).filter(|it| it.status() == status)
        })
    }

    /// Offers only this package, and returns the error with which it fails.
    #[track_caller]
    pub(crate) fn refusal(&self, package: &Package) -> String {
        self.offer_packages(&[package]);
        self.until_package(package, PackageStatusEnum::InstallFailed).error_message
    }

    /// Makes the host store a new collector.
    #[track_caller]
    pub(crate) fn store(&self, name: &str) -> Package {
        let package = self.package(name);
        self.offer_packages(&[&package]);
        self.until_package(&package, PackageStatusEnum::Installed);
        package
    }

    pub(crate) fn offer(&self, line: &str, package: Option<&Package>) {
        self.server.say(ServerToAgent { remote_config: Some(remote_config(line, package)), ..Default::default() });
    }

    /// Waits for a status of the configuration with this line, and returns its error.
    #[track_caller]
    pub(crate) fn until_config(&self, line: &str, status: RemoteConfigStatuses) -> String {
        let last = || self.server.last(|message| &message.remote_config_status);
        self.until(line, || last().filter(|it| it.last_remote_config_hash == line && it.status() == status))
            .error_message
    }

    #[track_caller]
    pub(crate) fn apply(&self, line: &str, package: Option<&Package>) {
        self.offer(line, package);
        self.until_config(line, RemoteConfigStatuses::Applied);
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.end(Signal::KILL);
        // The collector of a stock supervisor may outlive it.
        if let Some(pid) = self.collector().and_then(|(_, pid)| Pid::from_raw(pid.cast_signed())) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

/// Returns a configuration that has this line in a value and as its hash.
pub(crate) fn remote_config(line: &str, package: Option<&Package>) -> AgentRemoteConfig {
    remote_config_of(line, format!("line: '# {line}'"), package)
}

pub(crate) fn remote_config_of(hash: &str, text: String, package: Option<&Package>) -> AgentRemoteConfig {
    let choice =
        package.map(|it| CollectorChoice { package: it.manifest.package.clone(), file: it.manifest.file.sha256 });
    let files = choice.map(|choice| (CollectorChoice::FILE_NAME, choice.to_string())).into_iter().chain([("", text)]);
    let files =
        files.map(|(name, body)| (name.to_owned(), AgentConfigFile { body: body.into(), ..Default::default() }));
    AgentRemoteConfig {
        config: Some(AgentConfigMap { config_map: files.collect() }),
        config_hash: hash.to_owned().into(),
    }
}
