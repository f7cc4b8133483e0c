//! Adopts common components from a real collector. The adopted file must be valid for that collector, must replace only
//! secrets, and must give the same effective configuration.

use std::fs;
use std::process::Command;

use ampora_api_types::agents::{Adoption, SHOW_ADOPTION};
use ampora_api_types::configurations::{CREATE_VERSION, NewFile, NewVersion};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_test_kit::{Output, requests};

use super::wait_for_raw_config;
use crate::interop::clients::{CollectorVersion, Settings, Supervisor, Transport};
use crate::interop::testbed::Testbed;

const EVERYDAY: &str = include_str!("../../../interop/adoption/everyday.yaml");
const LOSSY: &str = include_str!("../../../interop/adoption/lossy.yaml");
const REPORTS_RAW_CONFIG: &str = "extensions: {opamp: {reports_raw_config: true}}";

/// The environment of the collector, as lines of the supervisor's settings. The variables that hold a secret are those
/// that adoption must introduce.
const ENVIRONMENT: &[&str] = &[
    "env:",
    "  BASICAUTH_CLIENT_CLIENT_AUTH_PASSWORD: swordfish-swordfish-swordfish-0815",
    "  BASICAUTH_SERVER_HTPASSWD_INLINE: swordfish-swordfish-swordfish-0815",
    "  BEARERTOKENAUTH_TOKEN: swordfish-swordfish-swordfish-0815",
    "  BEARERTOKENAUTH_ZEROS_TOKEN: swordfish-swordfish-swordfish-0815",
    "  GATEWAY: gateway.invalid",
    "  LOG_FOLDER: /nonexistent",
    "  OTLP_HTTP_ZEROS_HEADERS_API_KEY: swordfish-swordfish-swordfish-0815",
    "  REDACTION_HASHED_HMAC_KEY: swordfish-swordfish-swordfish-0815",
];

fn environment() -> impl Iterator<Item = (&'static str, &'static str)> {
    ENVIRONMENT.iter().filter_map(|line| line.trim().split_once(": "))
}

/// A node and one supervised collector.
struct SupervisedCollector {
    _supervisor: Supervisor,
    testbed: Testbed,
    uid: String,
}

impl SupervisedCollector {
    fn start() -> Self {
        let testbed = Testbed::new(&[]);
        let settings = Settings {
            collector_version: CollectorVersion::Common,
            // The tests wait for reports, so the speed of the collector must not matter.
            apply_timeout: "10m",
            agent: ENVIRONMENT,
            ..Settings::new(&testbed.opamp, Transport::WebSocket)
        };
        let _supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
        let uid = testbed.wait_for_uid();
        Self { _supervisor, testbed, uid }
    }

    /// Makes the collector run the files, and returns its decoded report. `marker` must differ from the previous one.
    fn run(&self, files: &[&str], marker: &str) -> String {
        let files = files.iter().enumerate().map(|(index, text)| NewFile {
            name: format!("{index}.yaml"),
            content_type: None,
            body: Some((*text).to_owned()),
            body_base64: None,
        });
        let version = NewVersion { files: files.collect(), ..NewVersion::default() };
        self.testbed.node.call(&CREATE_VERSION.at(["edge"]).body(&version));
        let variables = Some([("marker".into(), marker.into())].into());
        let change = PutGroup { variables, flow: Some(Switch::Off), ..requests::assigning_at_once("edge", "*") };
        self.testbed.node.call(&requests::put_group("everyone", &change));
        wait_for_raw_config(&self.testbed, &self.uid, marker)
    }

    fn draft(&self) -> Adoption {
        let mut draft = self.testbed.node.call(&SHOW_ADOPTION.at([&self.uid]));
        // The supervisor confirms an offer only after its timeout, which these tests do not wait for.
        draft.warnings.retain(|warning| !warning.contains("has not confirmed its last offer"));
        draft
    }

    /// Runs the files together with `supervisor_files`, adopts them, checks the draft, and returns it.
    fn check_round_trip(&self, files: &[&str], supervisor_files: &[&str]) -> Adoption {
        let before = self.run(&[files, supervisor_files].concat(), "oslo");
        let draft = self.draft();
        let adopted = &draft.files[0].body;
        assert!(draft.gaps.is_empty() && draft.files.len() == 1 && !adopted.contains("swordfish"), "{draft:#?}");
        let secrets = environment().filter(|(_, value)| value.contains("swordfish"));
        assert!(draft.secrets.keys().eq(secrets.map(|(name, _)| name)), "{:#?}", draft.secrets);

        let folder = self.testbed.client_dir("validation");
        fs::write(folder.join("adopted.yaml"), adopted).unwrap();
        let mut validate = Command::new(CollectorVersion::Common.build("collector").join("otelcol"));
        validate.args(["validate", "--config", "adopted.yaml"]).envs(environment()).current_dir(folder);
        Output::of(&mut validate).succeeded();

        // Switch to another marker first, so that the final report can only come from the adopted configuration.
        self.run(&[EVERYDAY], "lisbon");
        assert_eq!(self.run(&[&[&**adopted], supervisor_files].concat(), "oslo"), before);
        draft
    }
}

#[test]
fn a_decoded_report_is_adopted_with_its_meaning_and_with_warnings_about_the_host() {
    let collector = SupervisedCollector::start();
    let draft = collector.check_round_trip(&[EVERYDAY], &[]);
    let expected = [
        "may not be exact",
        "otlp_grpc/batched does not report the sizer",
        "otlp_http/zeros does not report the sizer",
        "exporters::otlp_grpc/zeros::endpoint holds an address",
        "receivers::file_log/zeros::include holds a path",
    ];
    let is_expected = draft.warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part));
    assert!(is_expected && draft.warnings.len() == expected.len(), "{:#?}", draft.warnings);

    collector.run(&[EVERYDAY, LOSSY], "vienna");
    let gaps = collector.draft().gaps;
    assert!(
        matches!(&gaps[..], [first, second] if first.contains("operators") && second.contains("scrapers")),
        "{gaps:?}"
    );
}

#[test]
fn a_raw_report_is_adopted_exactly() {
    let draft = SupervisedCollector::start().check_round_trip(&[EVERYDAY, LOSSY], &[REPORTS_RAW_CONFIG]);
    assert!(draft.warnings.is_empty(), "{:#?}", draft.warnings);
    // The decoded reports, which the round trip compares, lack these.
    for kept in ["${env:GATEWAY}:4317", "${env:LOG_FOLDER}/*.log", "memory: null", "field: attributes.token"] {
        assert!(draft.files[0].body.contains(kept), "{kept}: {}", draft.files[0].body);
    }
}
