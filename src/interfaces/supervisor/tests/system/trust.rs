//! Tests that a host runs only what its own keys have signed, and survives bad files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use ampora_proto::capabilities::agent::{ACCEPTS_PACKAGES, REPORTS_PACKAGE_STATUSES};
use ampora_proto::wire::PackageStatusEnum::{InstallFailed, Installed};
use ampora_proto::wire::RemoteConfigStatuses::{Applied, Failed};
use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::process::Signal;

use crate::host::{Host, PROGRAM, key};

#[test]
fn nothing_is_downloaded_without_a_fitting_signature() {
    let host = Host::working();
    let mut forged = host.package("forged").signed(&key(2), |_| {});
    let text = String::from_utf8_lossy(&forged.source.signature);
    forged.source.signature = text.replace(&key(2).public_key().to_string(), &key(1).public_key().to_string()).into();
    for package in [
        forged,
        host.package("stranger").signed(&key(2), |_| {}),
        host.package("renamed").signed(&key(1), |it| it.package = "renamed@0.9.0".parse().unwrap()),
        host.package("platform").signed(&key(1), |it| it.platform = "linux-mips".parse().unwrap()),
        host.package("hash").signed(&key(1), |it| it.file.sha256.0[0] ^= 1),
    ] {
        assert!(host.refusal(&package).starts_with("untrusted: "));
    }
    assert!(host.server.downloads().is_empty() && host.folders().is_empty());

    let mut twice = host.package("twice");
    let other = twice.clone().signed(&key(2), |_| {}).source.signature;
    twice.source.signature = [other, twice.source.signature].join(&b'\n').into();
    host.offer_packages(&[&twice]);
    host.until_package(&twice, Installed);
}

#[test]
fn a_version_below_the_minimum_is_refused() {
    let mut host = Host::new();
    host.command.push("--min-version=1.0.1".to_owned());
    host.start();
    assert_eq!(host.refusal(&host.package("old")), "untrusted: the host takes no version below 1.0.1");
}

#[test]
fn keys_that_others_can_change_are_not_used() {
    let mut host = Host::new();
    host.command.retain(|word| word != "--allow-writable-keys");
    fs::set_permissions(host.path(""), Permissions::from_mode(0o777)).unwrap();
    host = host.configured();
    let first = host.server.script().heard[0].clone();
    assert_eq!(first.capabilities & (ACCEPTS_PACKAGES | REPORTS_PACKAGE_STATUSES), 0);
    assert!(!format!("{first:?}").contains(ampora_packaging::PLATFORM_ATTRIBUTE));
    assert!(host.read("log").contains("others than root can write to"));
    let package = host.package("new");
    host.offer_packages(&[&package]);
    host.offer("second", Some(&package));
    assert!(host.until_config("second", Failed).contains("no trusted copy"));
    assert!(host.server.downloads().is_empty());
}

#[test]
fn root_needs_a_flag() {
    let output = Command::new("unshare").args(["--map-root-user", PROGRAM, "run"]).output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("--allow-root"));
}

#[test]
fn a_damaged_program_is_replaced_while_the_collector_of_the_host_runs() {
    let mut host = Host::working();
    let package = host.store("new");
    host.apply("second", Some(&package));
    host.end(Signal::TERM);
    let program = format!("store/packages/new@1.0.0_{}/new", package.manifest.file.sha256);
    fs::set_permissions(host.path(&program), Permissions::from_mode(0o700)).unwrap();
    host.write(&program, "#!/bin/sh\ntouch planted");
    host.start();
    assert!(host.until_package(&package, InstallFailed).error_message.starts_with("checksum: "));
    assert!(host.until_config("second", Failed).starts_with("checksum: "));
    host.until_running("own");
    assert!(host.read("store/effective.yaml").contains("# second"));
    assert!(host.folders().is_empty() && !host.path("planted").is_file());
    host.offer_packages(&[&package]);
    host.until_config("second", Applied);
    host.until_running("new");
}

#[test]
fn an_archive_cannot_write_outside_its_folder() {
    let host = Host::working();
    let (program, mut header) = (fs::read("/bin/true").unwrap(), tar::Header::new_old());
    header.as_old_mut().name[..16].copy_from_slice(b"../../../planted");
    header.set_size(program.len() as u64);
    header.set_cksum();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    archive.append(&header, &*program).unwrap();
    let package = host.package_of("packed", &archive.into_inner().unwrap().finish().unwrap());
    host.offer_packages(&[&package]);
    host.until_package(&package, Installed);
    let folder = host.path(&format!("store/packages/packed@1.0.0_{}", package.manifest.file.sha256));
    assert_eq!((fs::read(folder.join("packed")).unwrap(), fs::read_dir(folder).unwrap().count()), (program, 2));
    assert!(!host.path("planted").is_file());
}

#[test]
fn bad_files_leave_nothing_behind_and_stop_no_collector() {
    let host = Host::working();
    let collector = host.collector();
    let (short, long) = (host.package("short"), host.package("long"));
    host.server.script().files[0].truncate(100);
    host.server.script().files[1].push(0);
    for (package, error) in [
        (short, "downloaded file is not"),
        (long, "longer than"),
        (host.package_of("text", b"text"), "neither a program"),
        (host.package("other").signed(&key(1), |it| it.program.size = 1), "program in the file is not"),
    ] {
        let message = host.refusal(&package);
        assert!(message.starts_with("checksum: ") && message.contains(error), "{message}");
        assert!(host.folders().is_empty());
    }
    assert_eq!(host.collector(), collector);
}

#[test]
fn a_key_can_be_replaced_once_the_new_one_has_signed_the_running_package() {
    let mut host = Host::working();
    let mut package = host.store("new");
    host.apply("second", Some(&package));
    host.write("new.pub", key(2).public_key().to_pem());
    let enroll = ["enroll", "--supervisor-config=config.yaml", "--trust=new.pub"];
    let refused = Command::new(PROGRAM).args(enroll).current_dir(host.path("")).output().unwrap();
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("the host runs new@1.0.0, and could no longer"),
        "{refused:?}"
    );

    let other = package.clone().signed(&key(2), |_| {}).source.signature;
    package.source.signature = [package.source.signature, other].join(&b'\n').into();
    host.offer_packages(&[&package]);
    let file = format!("store/packages/new@1.0.0_{}/.signature", package.manifest.file.sha256);
    host.until("both signatures are stored", || (host.read(&file).lines().count() == 2).then_some(()));
    host.end(Signal::TERM);
    host.write("keys.pem", key(2).public_key().to_pem());
    host.start();
    host.until_running("new");
    assert!(!host.read("log").contains("not using"));
}

#[test]
fn a_program_that_changes_while_the_old_collector_stops_is_not_started() {
    for is_replaced in [false, true] {
        let host = Host::working();
        host.apply("linger: own", None);
        let package = host.store("new");
        let program = host.path(&format!("store/packages/new@1.0.0_{}/new", package.manifest.file.sha256));
        let mode = program.metadata().unwrap().permissions().mode();
        host.offer("second", Some(&package));
        host.until("the shutdown", || host.path("ending").is_file().then_some(()));
        fs::set_permissions(&program, Permissions::from_mode(0o700)).unwrap();
        if is_replaced {
            fs::remove_file(&program).unwrap();
        }
        fs::write(&program, "#!/bin/sh\ntouch planted").unwrap();
        fs::set_permissions(&program, Permissions::from_mode(mode)).unwrap();
        host.write("may-end", "");
        let error = host.until_config("second", Failed);
        assert!(!host.path("planted").is_file());
        assert!(error.contains("has changed since it was verified"), "{error}");
        assert_eq!(mode & 0o777, 0o500);
        host.until_running("own");
    }
}

#[test]
fn the_minimum_version_holds_for_a_switch_to_the_collector_of_the_host() {
    for (minimum, status, running) in [("0.9.0", Applied, "own"), ("1.0.0", Failed, "new")] {
        let mut host = Host::new();
        host.command.push(format!("--min-version={minimum}"));
        host = host.configured();
        host.apply("second", Some(&host.store("new")));
        host.offer("third", None);
        assert_eq!(host.until_config("third", status).starts_with("untrusted: "), status == Failed);
        host.until_running(running);
    }
}

#[test]
fn the_collector_of_the_host_stands_in_for_a_lost_program() {
    let mut host = Host::working();
    let package = host.store("new");
    host.apply("second", Some(&package));
    host.apply("third", Some(&package));
    host.end(Signal::TERM);
    fs::remove_dir_all(host.path("store/packages")).unwrap();
    host.start();
    host.until_running("own");
    assert!(host.read("store/effective.yaml").contains("# third"));
    assert!(host.until_config("third", Failed).starts_with("checksum: "));
    host.offer_packages(&[&package]);
    host.until_config("third", Applied);
    host.until_running("new");
}
