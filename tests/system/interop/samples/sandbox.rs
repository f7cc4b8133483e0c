//! The collector of a replay can reach nothing of its host, and never outlives the replay.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use ampora_test_kit::eventually;

use super::{Workplace, shop, with_processors};

const LINE: &str = "samples replay sample.jsonl --config new.yaml";

/// The output of `components` that a replay needs.
const COMPONENTS: &str = "{buildinfo: {version: 1}, receivers: [{name: otlp}], exporters: [{name: otlp_http}], connectors: [{name: forward}]}";

fn workplace(processor: &str) -> Workplace {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::logs(0)]);
    place.write("new.yaml", &with_processors(&["logs"], &[("transform", processor)]));
    place
}

/// Returns a workplace whose collector is a script of Bash. `HERE` stands for its directory.
fn with_script(script: &str) -> Workplace {
    let mut place = workplace("{}");
    let script = script.replace("HERE", place.dir.path().to_str().unwrap());
    place.write("collector", &format!("#!/bin/bash\n[ $1 = components ] && echo '{COMPONENTS}' && exit\n{script}\n"));
    place.collector = place.dir.path().join("collector");
    fs::set_permissions(&place.collector, fs::Permissions::from_mode(0o755)).unwrap();
    place
}

#[test]
fn a_collector_reads_no_file_writes_none_and_sees_no_environment() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let place = with_script(&format!(
        "try() {{ if (eval \"$2\") 2> /dev/null; then echo \"$1 works\"; else echo \"$1 fails\"; fi >&2; }}
        try reading ': < HERE/new.yaml'
        try writing ': > HERE/written'
        try connecting ': < /dev/tcp/127.0.0.1/{}'
        try environment '[ -n \"$HOME\" ]'
        try starting /bin/true",
        listener.local_addr().unwrap().port()
    ));
    let printed = place.run(LINE).failed(1);
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let kernel: Vec<u32> = release.split('.').take(2).map(|number| number.parse().unwrap()).collect();
    let connecting = if kernel[..] >= [6, 7][..] { "fails" } else { "works" };
    let expected = format!("reading fails writing fails connecting {connecting} environment fails starting works");
    assert!(printed.contains(&expected), "{printed}");
}

#[test]
fn references_are_never_looked_up() {
    let place = workplace(r#"{log_statements: ['set(log.body, "${env:HOME} ${file:new.yaml}")']}"#);
    let printed = place.run(LINE).succeeded();
    assert!(!printed.contains("store.example'") && !printed.contains(place.dir.path().to_str().unwrap()), "{printed}");
    assert!(printed.contains("transform") && printed.contains("reference"), "{printed}");
}

#[test]
fn a_replay_that_does_not_end_is_stopped_with_its_children() {
    let seconds = format!("600.{}", std::process::id());
    let place = with_script(&format!("/bin/sleep {seconds} & wait"));
    let is_running = || {
        let lines = fs::read_dir("/proc").unwrap().filter_map(|it| fs::read(it.ok()?.path().join("cmdline")).ok());
        lines.into_iter().any(|line| line == format!("/bin/sleep\0{seconds}\0").as_bytes())
    };
    std::thread::scope(|scope| {
        let replay = scope.spawn(|| place.run(LINE).failed(1));
        eventually("the child has started", is_running);
        let printed = replay.join().unwrap();
        assert!(printed.contains("took more than 10 s"), "{printed}");
    });
    eventually("the child has ended", || !is_running());
}

#[test]
fn a_replay_that_grows_is_stopped() {
    let doubling = ["'set(log.body, Concat([log.body, log.body], \"\"))'"; 20].join(", ");
    let place = workplace(&format!("{{log_statements: [{doubling}]}}"));
    let printed = place.run(LINE).failed(1);
    assert!(printed.contains("needs more than 512 MiB"), "{printed}");
}
