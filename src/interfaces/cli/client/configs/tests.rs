//! Tests of the output of `ampora configs`.

use ampora_api_types::checks::Severity;
use ampora_api_types::configurations::{ConfigurationSummary, FileMeta, Version};
use insta::assert_snapshot;

use super::*;
use crate::client::testing::{A_MINUTE_AGO, rendered};

fn version() -> Version {
    let file = |name: &str, size| FileMeta { content_type: "text/yaml".into(), name: name.into(), size: Some(size) };
    Version {
        comment: "first".into(),
        created_at: A_MINUTE_AGO.to_owned(),
        created_by: "admin".into(),
        files: vec![file("", 7), file("b", 5)],
        hash: "0123456789abcdef".to_owned(),
        name: "edge".into(),
        version: 3,
    }
}

fn failures() -> Vec<VersionFailure> {
    let (reason, since) = ("3 agents failed.".to_owned(), A_MINUTE_AGO.to_owned());
    vec![VersionFailure {
        configuration: "edge".into(),
        version: 3,
        group: "prod".into(),
        revision_number: Some(7),
        reason,
        since,
    }]
}

fn file(name: &str, content_type: &str, body: Option<&str>, body_base64: Option<&str>) -> FileWithBody {
    FileWithBody {
        body: body.map(Into::into),
        body_base64: body_base64.map(Into::into),
        content_type: content_type.into(),
        name: name.into(),
        size: 2,
    }
}

#[test]
fn put_reports_whether_the_version_is_new() {
    let created = CreatedVersion { version: version(), same_bytes_as: None, findings: Vec::new(), groups_behind: 0 };
    let used = CreatedVersion { groups_behind: 4, ..created.clone() };
    assert!(rendered(CREATED, &used).contains("roll it out to 4 groups with: ampora configs rollout edge\n"));
    let finding = Finding {
        column: 2,
        end_column: 3,
        end_line: 1,
        file: "b".into(),
        line: 1,
        message: "unused".into(),
        path: String::new(),
        rule: "unused_component".into(),
        severity: Severity::Warning,
    };
    let dangling = Finding { rule: "undefined_component".into(), severity: Severity::Error, ..finding.clone() };
    let incomplete = CreatedVersion { findings: vec![dangling], ..created.clone() };
    assert!(rendered(CREATED, &incomplete).contains("it can be a part: ampora groups put GROUP --part edge@3"));
    let in_use = rendered(CREATED, &CreatedVersion { groups_behind: 1, ..incomplete });
    assert!(in_use.contains("\nunless other files complete it: b, line 1") && !in_use.contains("error"), "{in_use}");
    let findings = vec![Finding { file: String::new(), ..finding.clone() }, finding];
    let repeated = CreatedVersion { same_bytes_as: Some(1), findings, ..created.clone() };
    assert_snapshot!(
        [rendered(CREATED, &created), rendered(UNCHANGED, &created), rendered(CREATED, &repeated)].join("\n\n")
    );
}

#[test]
fn version_details_are_followed_by_the_files() {
    let Version { created_at, created_by, hash, name, version, .. } = version();
    let files = vec![file("", "text/yaml", Some("a: 1"), None), file("b.bin", "", None, Some("//4="))];
    let shown = VersionWithFiles {
        failures: failures(),
        comment: "".into(),
        created_at,
        created_by,
        files,
        hash,
        name,
        redacted: false,
        version,
    };
    assert_snapshot!(rendered(DETAILS, &shown));
}

#[test]
fn file_bytes_decodes_text_and_base64() {
    assert_eq!(file_bytes(&file("", "", Some("a\r\n"), None)), b"a\r\n");
    assert_eq!(file_bytes(&file("", "", None, Some("//4="))), [0xff, 0xfe]);
}

#[test]
fn versions_are_listed_with_their_size_and_comment() {
    let configuration = Configuration {
        failures: failures(),
        applied_index: 1,
        r#continue: None,
        hash: None,
        name: "edge".into(),
        source: None,
        newest: 3,
        updated_at: None,
        updated_by: None,
        versions: vec![version()],
        versions_count: 1,
        team: None,
    };
    assert_snapshot!(rendered(VERSIONS, &configuration));
}

#[test]
fn configurations_are_listed_with_their_newest_version() {
    let Version { comment, created_at, created_by, hash, name, version, .. } = version();
    let item = ConfigurationSummary {
        failures: failures(),
        comment,
        hash: Some(hash),
        matches: Vec::new(),
        name,
        newest: version,
        updated_at: Some(created_at),
        updated_by: Some(created_by),
        used_by: Vec::new(),
        versions_count: 2,
        team: None,
    };
    let list = |items| rendered(LIST, &ConfigurationList { applied_index: 1, r#continue: None, items });
    assert_snapshot!(list(vec![item]));
    assert!(list(Vec::new()).contains("ampora configs put"));
}
