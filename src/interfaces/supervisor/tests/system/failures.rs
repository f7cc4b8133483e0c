//! The failures that users have met with the upgrades of other agents, as far as they concern a host.

use std::fs;
use std::sync::Arc;

use ampora_proto::wire::PackageStatusEnum::{Downloading, InstallPending, Installed};
use ampora_proto::wire::RemoteConfigStatuses::{Applied, Applying, Failed};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustix::process::Signal;
use rustls::server::WebPkiClientVerifier;

use crate::host::Host;
use crate::server::Answer;

/// Returns a working host whose storage is a file system in memory, with these options.
fn host_with_mount(options: &str) -> Host {
    let mut host = Host::new();
    host.mount_storage(options);
    host.configured()
}

/// elastic-agent#3920: the download filled the disk.
#[test]
fn space_is_checked_first_and_a_full_disk_stops_no_collector() {
    let host = host_with_mount("size=1m");
    let collector = host.collector();
    assert_eq!(host.refusal(&host.package("new")), "no_space: the package needs 33 MiB, and 0 MiB are free");
    assert!(host.server.downloads().is_empty() && host.folders().is_empty());
    assert_eq!(host.collector(), collector);

    // This configuration is too large for the space that the record has reserved.
    fs::write(host.path("store/ballast"), vec![0; 1 << 20]).unwrap_err();
    host.apply(&"large".repeat(40_000), None);
    host.until_running("own");
}

/// elastic-agent#694: old downloads took gigabytes.
#[test]
fn unused_packages_are_deleted_but_not_the_rollback_target() {
    let host = Host::working();
    for name in ["a", "b", "c"] {
        let package = host.store(name);
        host.apply(name, Some(&package));
        host.apply(&format!("{name}-renewed"), Some(&package));
    }
    host.store("d");
    assert_eq!(host.folders(), ["b@1.0.0", "c@1.0.0", "d@1.0.0"]);
    host.store("e");
    assert_eq!(host.folders(), ["b@1.0.0", "c@1.0.0", "e@1.0.0"]);
}

/// elastic-agent#693: a partial file blocked every retry.
#[test]
fn a_wrong_file_is_deleted_and_the_next_offer_succeeds() {
    let host = Host::working();
    let package = host.package("new");
    host.server.script().files[0][30] ^= 1;
    assert_eq!(host.refusal(&package), "checksum: the downloaded file is not the one that was signed");
    assert!(host.folders().is_empty());

    host.server.script().files[0][30] ^= 1;
    host.apply("second", None);
    assert_eq!(host.server.downloads().len(), 1, "only an offer repeats a download");
    host.offer_packages(&[&package]);
    host.until_package(&package, Installed);
}

/// elastic-agent#4580: slow links outlasted a time limit.
#[test]
fn a_download_resumes_after_cuts_a_busy_server_and_a_kill() {
    let mut host = Host::working();
    let package = host.package("new");
    host.server.script().answers = [Answer::Cut(100), Answer::Busy, Answer::Hang(50)].into();
    host.offer_packages(&[&package]);
    let partial = format!("store/packages/new@1.0.0_{}.partial/.download", package.manifest.file.sha256);
    host.until("150 bytes", || (host.read(&partial).len() == 150).then_some(()));
    host.end(Signal::KILL);
    host.start();
    host.until_config("first", Applied);
    host.offer_packages(&[&package]);
    host.until_package(&package, Installed);
    let downloads = host.server.downloads();
    let ranges: Vec<_> = downloads.iter().map(|head| head.lines().find_map(|it| it.strip_prefix("range: "))).collect();
    assert_eq!(ranges, [None, Some("bytes=100-"), Some("bytes=100-"), Some("bytes=150-")]);
}

/// elastic-agent#1706: a download blocked other orders.
#[test]
fn configurations_are_taken_during_a_download() {
    let host = Host::working();
    let package = host.package("new");
    host.server.script().answers = [Answer::Hang(10)].into();
    host.offer_packages(&[&package]);
    host.offer("waits", Some(&package));
    host.apply("second", None);
    host.until_package(&package, Downloading);
    let statuses: Vec<_> = host.server.script().heard.iter().filter_map(|it| it.remote_config_status.clone()).collect();
    assert!(statuses.iter().all(|status| status.last_remote_config_hash != "waits"), "{statuses:?}");
}

/// kibana#178735: downloads filled a branch's link, and could not be cancelled.
#[test]
fn downloads_take_turns_and_an_offer_cancels_them() {
    let host = Host::working();
    let packages = [&host.package("a"), &host.package("b")];
    host.server.script().answers = [Answer::Hang(10)].into();
    host.offer_packages(&packages);
    host.until_package(packages[1], InstallPending);
    host.until("the download", || host.server.downloads().pop());
    host.offer_packages(&[]);
    host.until("the end of the download", || (host.server.script().cancelled == 1).then_some(()));
    host.until("the deletion", || host.folders().is_empty().then_some(()));
    assert_eq!(host.server.downloads().len(), 1);
}

/// elastic-agent#4151 and #4241: a proxy or a private CA was ignored.
#[test]
fn a_download_uses_the_proxy_and_the_certificates_of_opamp_but_not_its_headers() {
    let mut host = Host::new();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let cert = CertificateParams::new(["ampora.test".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(authority.der().clone()).unwrap();
    let clients = WebPkiClientVerifier::builder(roots.into()).build().unwrap();
    let tls = rustls::ServerConfig::builder().with_client_cert_verifier(clients);
    let tls = tls.with_single_cert(vec![cert.der().clone()], key.serialize_der().try_into().unwrap()).unwrap();
    host.server.script().tls = Some(Arc::new(tls));
    host.write("ca.pem", authority.pem());
    host.set_server("endpoint: 'wss://ampora.test/', tls: {ca_file: ca.pem, cert_file: me.pem, key_file: me.pem}");
    host.wrap(&["env", &format!("HTTPS_PROXY=http://{}", host.server.address)]);

    let stranger = CertificateParams::default().self_signed(&key).unwrap();
    host.write("me.pem", stranger.pem() + &key.serialize_pem());
    host.start();
    host.until("a refused handshake", || host.read("log").contains("no connection").then_some(()));
    host.write("me.pem", cert.pem() + &key.serialize_pem());
    let mut package = host.package("new");
    // A node behind a load balancer that ends TLS takes the connection for a plain one.
    package.source.download_url = "http://ampora.test/files/0".to_owned();
    host.offer_packages(&[&package]);
    host.until_package(&package, Installed);
    let head = &host.server.downloads()[0];
    assert!(head.contains("x-file: ticket") && !head.contains("private"), "{head}");
    assert!(host.server.script().requests.iter().any(|head| head.contains("x-opamp: private")));
}

/// ingest-docs#980: verifying needed the internet.
#[test]
fn a_package_is_verified_and_started_without_any_network() {
    let mut host = Host::working();
    host.apply("second", Some(&host.store("new")));
    host.end(Signal::TERM);
    assert_eq!(host.collector(), None);
    host.wrap(&["unshare", "--map-root-user", "--net"]);
    host.start();
    host.until_running("new");
}

/// elastic-agent#15557: a 429 from the server undid a good upgrade.
#[test]
fn a_server_that_refuses_does_not_undo_an_upgrade() {
    let mut host = Host::new();
    host.write("config.yaml", host.read("config.yaml").replace("100ms", "1s"));
    host = host.configured();
    host.offer("second", Some(&host.store("new")));
    host.until_config("second", Applying);
    host.server.script().is_refusing = true;
    let collector = host.until_running("new");
    host.until("the verdict", || (host.read("log").matches("is Applied").count() == 2).then_some(()));
    assert!(host.read("log").contains("429"));
    host.server.script().is_refusing = false;
    host.until_config("second", Applied);
    assert_eq!(host.until_running("new"), collector);
}

/// fleet-server#1548: agents stayed "updating".
#[test]
fn the_first_message_has_the_whole_state() {
    let mut host = Host::working();
    let package = host.store("new");
    host.apply("second", Some(&package));
    host.end(Signal::KILL);
    host.start();
    let first = host.until("a message", || host.server.script().heard.iter().find(|it| it.sequence_num == 0).cloned());
    let (statuses, manifest) = (first.package_statuses.unwrap(), package.manifest);
    assert!(statuses.server_provided_all_packages_hash.is_empty());
    assert_eq!(statuses.packages["new@1.0.0"].agent_has_hash, manifest.package.hash(manifest.file.sha256).0[..]);
    assert_eq!(first.remote_config_status.unwrap().status(), Applied);
    assert!(format!("{:?}", first.agent_description).contains(ampora_packaging::PLATFORM_ATTRIBUTE));
}

/// kibana#139803: absent hosts were never upgraded.
#[test]
fn a_configuration_waits_for_its_package() {
    let host = Host::working();
    let package = host.package("new");
    host.offer("second", Some(&package));
    host.offer_packages(&[&package]);
    host.until_config("second", Applied);
    host.until_running("new");
}

/// elastic-agent#4443: going back failed while the service was down.
#[test]
fn a_rollback_needs_neither_the_new_collector_nor_the_server() {
    let mut host = Host::new();
    host.write("config.yaml", host.read("config.yaml").replace("100ms", "2s"));
    host = host.configured();
    host.offer("second", Some(&host.store("new")));
    let pid = rustix::process::Pid::from_raw(host.until_running("new").try_into().unwrap()).unwrap();
    host.server.script().is_refusing = true;
    rustix::process::kill_process(pid, Signal::KILL).unwrap();
    host.until_running("own");
    assert!(host.read("store/effective.yaml").contains("# first"));
    host.server.script().is_refusing = false;
    assert!(host.until_config("second", Failed).starts_with("exited: the collector exited unexpectedly, exit code=-1"));
}

/// tailscale#10229: the restart killed the updater inside `dpkg`.
#[test]
fn the_collector_of_the_host_is_left_alone_and_can_run_again() {
    let host = Host::working();
    let own = host.read("own");
    host.apply("second", Some(&host.store("new")));
    host.apply("third", None);
    host.until_running("own");
    assert_eq!(host.read("own"), own);
}

/// netdata#19291 and teleport#53424: `noexec` or a security policy stopped the program.
#[test]
fn a_program_that_cannot_run_is_not_stored() {
    let host = host_with_mount("noexec");
    let error = host.refusal(&host.package("new"));
    assert!(error.starts_with("not_executable: ") && error.contains("Permission denied"), "{error}");
    assert!(host.folders().is_empty());
}

/// datadog-agent#39798: rights from `setcap` were lost.
#[test]
fn ambient_capabilities_reach_a_new_collector() {
    let mut host = Host::new();
    host.wrap(&["unshare", "--map-user=1000", "--map-group=1000", "--keep-caps"]);
    host = host.configured();
    host.apply("second", Some(&host.store("new")));
    let status = fs::read_to_string(format!("/proc/{}/status", host.until_running("new"))).unwrap();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:\t")).unwrap();
    assert_ne!(u64::from_str_radix(effective, 16).unwrap(), 0);
}

/// opentelemetry-helm-charts#1935: the new version refused the configuration.
#[test]
fn a_refusal_stops_nothing_and_program_and_configuration_change_together() {
    let host = Host::working();
    let (package, collector) = (host.store("new"), host.collector());
    host.offer("refuse: new", Some(&package));
    let error = host.until_config("refuse: new", Failed);
    assert!(error.starts_with("refused: ") && error.ends_with("unknown key"), "{error}");
    assert_eq!(host.collector(), collector);
    host.apply("refuse: own", Some(&package));
}

/// Seen with filelog 0.142 after 0.164: the old version could not read the new state.
#[test]
fn a_failed_rollback_is_reported_and_can_be_repaired() {
    let host = Host::working();
    let package = host.store("new");
    host.write("spoilt-own", "");
    host.offer("exit: new", Some(&package));
    let error = host.until_config("exit: new", Failed);
    assert!(error.starts_with("rollback_failed: ") && error.contains("cannot read the state"), "{error}");
    host.apply("mended", Some(&package));
}

#[test]
fn going_back_on_a_full_disk_outlasts_a_restart() {
    let host = host_with_mount("size=1m");
    for (index, line) in ["bad", "worse", "first"].into_iter().enumerate() {
        fs::write(host.path(&format!("store/ballast-{index}")), vec![0; 1 << 20]).unwrap_err();
        host.apply(line, None);
        // The mount ends with its supervisor, so another host starts from a copy.
        let mut restarted = Host::new();
        fs::create_dir(restarted.path("store")).unwrap();
        for name in ["store/ampora_state.dat", "store/persistent_state.yaml"] {
            fs::copy(host.path(name), restarted.path(name)).unwrap();
        }
        restarted.start();
        restarted.until_running("own");
        assert!(restarted.read("store/effective.yaml").contains(&format!("# {line}")));
    }
}
