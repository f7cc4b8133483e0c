//! Tests of certificate reloading.

use ampora_time::WallTime;

use super::*;
use crate::net::testing::{TestCa, TlsDir};

struct WatchedFiles {
    tls_dir: TlsDir,
    certificates: Arc<Certificates>,
}

impl WatchedFiles {
    fn start(tls_dir: TlsDir) -> Self {
        let certificates = Certificates::load("opamp", &tls_dir.settings(), false).unwrap();
        Self { certificates: certificates.unwrap(), tls_dir }
    }

    /// Checks the files once. Returns the result, and whether the certificates in use have changed.
    ///
    /// Unless `force` is set, new contents are loaded only if they are the same in two consecutive checks.
    fn reload(&self, force: bool) -> (ReloadResult, bool) {
        let before = self.certificates.current();
        let reload = self.certificates.reload(force);
        let has_changed = !Arc::ptr_eq(&before, &self.certificates.current());
        (reload, has_changed)
    }
}

#[test]
fn a_new_key_pair_is_loaded_once_it_is_stable() {
    let authority = TestCa::new();
    let watched = WatchedFiles::start(TlsDir::new(&authority.sign("a.example")));
    assert_eq!(watched.reload(false), (ReloadResult::Unchanged, false));
    let next = authority.sign("a.example");
    watched.tls_dir.write("cert.pem", &next.certificate);
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    watched.tls_dir.write("key.pem", &next.key);
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    assert_eq!(watched.reload(false), (ReloadResult::Loaded, true));
    assert_eq!(watched.reload(false), (ReloadResult::Unchanged, false));
}

#[test]
fn sighup_reloads_immediately() {
    let authority = TestCa::new();
    let watched = WatchedFiles::start(TlsDir::new(&authority.sign("a.example")));
    watched.tls_dir.write_pair(&authority.sign("a.example"));
    assert_eq!(watched.reload(true), (ReloadResult::Loaded, true));
    assert_eq!(watched.reload(true), (ReloadResult::Unchanged, false));
}

#[test]
fn an_invalid_key_pair_is_reported_once_and_the_old_one_stays_in_use() {
    let authority = TestCa::new();
    let old = authority.sign("a.example");
    let watched = WatchedFiles::start(TlsDir::new(&old));
    watched.tls_dir.write("cert.pem", authority.sign("a.example").certificate);
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    assert_eq!(watched.reload(false), (ReloadResult::Refused, false));
    assert_eq!(watched.reload(false), (ReloadResult::Unchanged, false), "logged only once");
    assert_eq!(watched.reload(true), (ReloadResult::Refused, false), "SIGHUP logs the error again");
    watched.tls_dir.write_pair(&old);
    assert_eq!(watched.reload(false), (ReloadResult::Unchanged, false));
    watched.tls_dir.write_pair(&authority.sign("a.example"));
    assert_eq!(watched.reload(true), (ReloadResult::Loaded, true));
}

#[test]
fn a_missing_file_is_reported_once_and_loaded_when_it_returns() {
    let authority = TestCa::new();
    let watched = WatchedFiles::start(TlsDir::new(&authority.sign("a.example")));
    std::fs::remove_file(watched.tls_dir.path("key.pem")).unwrap();
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    assert_eq!(watched.reload(false), (ReloadResult::Refused, false));
    assert_eq!(watched.reload(false), (ReloadResult::Unchanged, false));
    watched.tls_dir.write_pair(&authority.sign("a.example"));
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    assert_eq!(watched.reload(false), (ReloadResult::Loaded, true));
}

#[test]
fn a_changed_symlink_is_detected() {
    let authority = TestCa::new();
    let tls_dir = TlsDir::new(&authority.sign("a.example"));
    // Kubernetes mounts a secret as symlinks into a directory that is itself a symlink.
    for name in ["one", "two"] {
        let pair = authority.sign("a.example");
        std::fs::create_dir(tls_dir.path(name)).unwrap();
        tls_dir.write(&format!("{name}/cert.pem"), &pair.certificate);
        tls_dir.write(&format!("{name}/key.pem"), &pair.key);
    }
    std::os::unix::fs::symlink("one", tls_dir.path("..data")).unwrap();
    for name in ["cert.pem", "key.pem"] {
        std::fs::remove_file(tls_dir.path(name)).unwrap();
        std::os::unix::fs::symlink(format!("..data/{name}"), tls_dir.path(name)).unwrap();
    }
    let watched = WatchedFiles::start(tls_dir);
    std::os::unix::fs::symlink("two", watched.tls_dir.path("..next")).unwrap();
    #[expect(clippy::disallowed_methods, reason = "the test need not survive a crash")]
    std::fs::rename(watched.tls_dir.path("..next"), watched.tls_dir.path("..data")).unwrap();
    assert_eq!(watched.reload(false), (ReloadResult::Unstable, false));
    assert_eq!(watched.reload(false), (ReloadResult::Loaded, true));
}

#[test]
fn client_cas_are_reloaded() {
    let authority = TestCa::new();
    let tls_dir = TlsDir::new(&authority.sign("a.example"));
    tls_dir.write("ca.pem", &authority.pem);
    let tls = TlsSection { client_ca_file: Some(tls_dir.path("ca.pem")), ..tls_dir.settings() };
    let certificates = Certificates::load("admin", &tls, false).unwrap().unwrap();
    tls_dir.write("ca.pem", TestCa::new().pem);
    assert_eq!(certificates.reload(true), ReloadResult::Loaded);
}

#[test]
fn expiry_warnings_begin_two_weeks_early_and_repeat_daily() {
    let watched = WatchedFiles::start(TlsDir::new(&TestCa::new().sign("a.example")));
    let end_s = watched.certificates.validity_state.lock().validity.until_s;
    let (soon, expired) = (Some(DateProblem::ExpiresSoon), Some(DateProblem::Expired));
    // The hours are relative to the expiry. Warnings begin 336 hours (two weeks) before it.
    for (hours, expected) in
        [(-337, None), (-336, soon), (-313, None), (-312, soon), (-1, soon), (0, expired), (23, None), (24, expired)]
    {
        let wall_time = WallTime::from_ms(u64::try_from(end_s + hours * 3_600).unwrap() * 1000);
        assert_eq!(watched.certificates.log_date_problem(wall_time), expected, "{hours} h");
    }
}
