//! Q. Packages: offers, statuses and downloads. `tests/system/interop/libraries.rs` tries them with the syncer of opamp-go.

use std::fs;

use ampora_packaging::{PLATFORM_ATTRIBUTE, Platform, Signature};
use ampora_proto::wire::{
    DownloadableFile, PackageDownloadDetails, PackageStatus, PackageStatusEnum, PackageStatuses, PackageType,
    PackagesAvailable, RemoteConfigStatuses,
};
use ampora_test_kit::{Signer, script_of_size};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::agent::{Agent, BOTH, Via};
use crate::http::{self, Http, Response};
use crate::row::{Row, elsewhere, row};
use crate::server::{self, Server};
use crate::{AMPORA, messages};

pub(crate) const ROWS: &[Row] = &[
    row!(216, "MUST", "Packages are offered only to agents that accept them.", c_216_only_to_agents_that_accept),
    row!(217, "MUST", "The hash of all packages is always set.", c_217_hashes_and_file),
    elsewhere!(
        218,
        "MUST",
        "Hashes do not collide in practice.",
        "tests/conformance/rows/q_packages.rs",
        ["c_217_hashes_and_file"]
    ),
    elsewhere!(
        219,
        "must",
        "The hash of all packages covers only the remotely managed packages.",
        "tests/conformance/rows/q_packages.rs",
        ["c_222_offered_while_the_hash_differs"]
    ),
    elsewhere!(
        220,
        "SHOULD",
        "The hash of a package covers its fields and its file.",
        "tests/conformance/rows/q_packages.rs",
        ["c_217_hashes_and_file"]
    ),
    elsewhere!(
        221,
        "must",
        "The content hash is SHA-256 of the file.",
        "tests/conformance/rows/q_packages.rs",
        ["c_217_hashes_and_file"]
    ),
    row!(
        222,
        "SHOULD",
        "The packages are offered if the reported hash differs from their hash.",
        c_222_offered_while_the_hash_differs
    ),
    row!(
        223,
        "derived",
        "An equal hash does not mean that the packages are installed.",
        c_223_a_failure_is_shown_and_retried
    ),
    elsewhere!(
        224,
        "derived",
        "A failed installation is retried only after a new offer.",
        "tests/conformance/rows/q_packages.rs",
        ["c_223_a_failure_is_shown_and_retried"]
    ),
    row!(225, "SHOULD", "An offer contains all packages, because agents delete missing ones.", c_225_the_whole_set),
    elsewhere!(
        226,
        "derived",
        "An offer with a hash but without packages removes all packages. Without an offer, nothing changes.",
        "tests/conformance/rows/q_packages.rs",
        ["c_225_the_whole_set"]
    ),
    elsewhere!(
        227,
        "must",
        "A package has one file and is top-level or an add-on.",
        "tests/conformance/rows/q_packages.rs",
        ["c_217_hashes_and_file"]
    ),
    row!(228, "derived", "All statuses are shown, and unknown enum values are tolerated.", c_228_statuses),
    elsewhere!(
        229,
        "derived",
        "An error that does not belong to a package is shown.",
        "tests/conformance/rows/q_packages.rs",
        ["c_228_statuses"]
    ),
    elsewhere!(
        230,
        "derived",
        "The key identifies a package, regardless of its name field.",
        "tests/conformance/rows/q_packages.rs",
        ["c_228_statuses"]
    ),
    row!(231, "must", "A plain GET of a download URL is answered with 200 and a content length.", c_231_plain_download),
    row!(232, "SHOULD", "Downloads support ranges.", c_232_ranges),
    row!(233, "should", "The headers in the offer authorize the download.", c_233_authorization),
    elsewhere!(
        234,
        "derived",
        "Downloads are not compressed in transit.",
        "tests/conformance/rows/q_packages.rs",
        ["c_231_plain_download"]
    ),
    row!(235, "derived", "URLs stay valid, and signing them does not change hashes.", c_235_urls),
    row!(236, "recommended", "Signatures are forwarded. The signing key is not on the server.", c_236_signatures),
    row!(237, "derived", "Downloads do not affect connections of agents.", c_237_downloads_beside_heartbeats),
    row!(238, "derived", "AcceptsPackagesStatus is announced while statuses are processed.", c_238_capability),
];

/// `AcceptsPackages` and `ReportsPackageStatuses`.
const TAKES_PACKAGES: u64 = 0x18;

/// An agent that takes packages, in a group of its own. Its package has the name of that group.
struct Host<'a> {
    agent: Agent<'a>,
    signer: Signer,
    file: String,
}

impl<'a> Host<'a> {
    fn new(server: &'a Server, via: Via) -> Self {
        Self::of(Agent::new(server, via))
    }

    fn of(agent: Agent<'a>) -> Self {
        let server = agent.server;
        let mut host = Self { agent, signer: Signer::new(&AMPORA), file: script_of_size(200_000) };
        host.agent.capabilities |= TAKES_PACKAGES;
        host.hello();
        server.assign_yaml(&host.agent.label, "a: 1\n");
        host.agent.apply_offer();
        host
    }

    fn hello(&mut self) -> Option<Box<PackagesAvailable>> {
        let platform = Platform::of_this_program();
        let labels = messages::description(&[("conf", &self.agent.label), (PLATFORM_ATTRIBUTE, platform.as_str())]);
        self.agent.hello_with(|message| message.agent_description = Some(labels.clone())).packages_available
    }

    /// Uploads the file as a version, and gives that to the group.
    fn assign(&self, version: &str) {
        let (server, name) = (self.agent.server, &self.agent.label);
        self.signer.upload_script(server, &format!("{name}@{version}"), &self.file).succeeded();
        server.put_group_with(name, &json!({"collector": {"name": name, "version": version}}));
    }

    /// Returns the next offer that has this many packages.
    fn offer_of(&mut self, count: usize) -> PackagesAvailable {
        let has_them = |offer: &PackagesAvailable| offer.packages.len() == count;
        *self
            .agent
            .next_matching("an offer", |it| it.packages_available.as_deref().is_some_and(has_them))
            .packages_available
            .unwrap()
    }

    /// Assigns the first version, and returns its offer with its file.
    fn offered(&mut self) -> (PackagesAvailable, DownloadableFile) {
        self.assign("1.0.0");
        let offer = self.offer_of(1);
        let file = offer.packages.values().next().unwrap().file.clone().unwrap();
        (offer, file)
    }

    /// Reports one status for all packages of an offer, and for a local one.
    fn report(&mut self, offer: &PackagesAvailable, status: PackageStatusEnum) {
        let of = |hash: &bytes::Bytes| PackageStatus {
            agent_has_hash: hash.clone(),
            server_offered_hash: hash.clone(),
            status: status.into(),
            error_message: if status == PackageStatusEnum::InstallFailed { "HTTP 502" } else { "" }.to_owned(),
            ..PackageStatus::default()
        };
        let packages = offer.packages.iter().map(|(name, package)| (name.clone(), of(&package.hash)));
        let statuses = PackageStatuses {
            packages: packages.chain([("local".to_owned(), PackageStatus::default())]).collect(),
            server_provided_all_packages_hash: offer.all_packages_hash.clone(),
            ..PackageStatuses::default()
        };
        self.agent.send_part(|message| message.package_statuses = Some(statuses));
    }

    fn is_offered_packages(&mut self) -> bool {
        self.agent.send_heartbeats(5).iter().any(|message| message.packages_available.is_some())
    }

    fn get(&self, file: &DownloadableFile, more: &[(&str, &str)]) -> Response {
        http::once(self.agent.server.opamp_addr, "GET", path(file), &[&headers(file), more].concat(), b"")
    }
}

fn path(file: &DownloadableFile) -> &str {
    &file.download_url[file.download_url.find("/v1/packages/").unwrap()..]
}

fn headers(file: &DownloadableFile) -> Vec<(&str, &str)> {
    file.headers.iter().flat_map(|all| &all.headers).map(|header| (&*header.key, &*header.value)).collect()
}

fn c_216_only_to_agents_that_accept() {
    let server = server::shared();
    for via in BOTH {
        let mut host = Host::new(&server, via);
        host.agent.capabilities &= !TAKES_PACKAGES;
        host.hello();
        // Other vendors' agents have the capability, but not the attribute.
        let mut other = Agent::with_uid(&server, via, messages::uid(), host.agent.label.clone());
        other.capabilities |= TAKES_PACKAGES;
        other.hello();
        host.assign("1.0.0");
        for agent in [&mut host.agent, &mut other] {
            server.wait_for_agent("the collector", agent.uid, |it| it["collector"]["desired"].is_string());
            assert!(agent.send_heartbeats(5).iter().all(|message| message.packages_available.is_none()));
        }
    }
}

fn c_217_hashes_and_file() {
    let server = server::shared();
    let mut host = Host::new(&server, Via::WebSocket);
    let (first, file) = host.offered();
    let package = &first.packages[&format!("{}@1.0.0", host.agent.label)];
    assert_eq!((package.r#type(), &*package.version), (PackageType::Addon, "1.0.0"));
    assert_eq!(file.content_hash[..], Sha256::digest(&host.file)[..]);
    host.assign("1.0.1");
    let second = host.agent.next_matching("another offer", |message| {
        message.packages_available.as_ref().is_some_and(|it| it.packages.values().any(|it| it.version == "1.0.1"))
    });
    let second = second.packages_available.unwrap();
    let other = second.packages.values().next().unwrap();
    assert_eq!(other.file.as_ref().unwrap().content_hash, file.content_hash);
    let hashes = [&first.all_packages_hash, &second.all_packages_hash, &package.hash, &other.hash];
    assert!(hashes.iter().all(|hash| hash.len() == 32 && hashes.iter().filter(|it| *it == hash).count() == 1));
}

fn c_222_offered_while_the_hash_differs() {
    let server = server::shared();
    for via in BOTH {
        let mut host = Host::new(&server, via);
        let (offer, _) = host.offered();
        host.report(&offer, PackageStatusEnum::Installed);
        host.agent.apply_offer();
        assert!(!host.is_offered_packages(), "the local package is not part of the hash");
        let statuses = PackageStatuses { server_provided_all_packages_hash: vec![1; 32].into(), ..Default::default() };
        let reply = host.agent.send_part(|message| message.package_statuses = Some(statuses));
        let again =
            reply.packages_available.filter(|it| !it.packages.is_empty()).map_or_else(|| host.offer_of(1), |it| *it);
        assert_eq!(again.all_packages_hash, offer.all_packages_hash);
    }
}

fn c_223_a_failure_is_shown_and_retried() {
    let server = server::shared();
    let mut host = Host::new(&server, Via::Http);
    let (offer, _) = host.offered();
    host.report(&offer, PackageStatusEnum::InstallFailed);
    let shown = server.wait_for_agent("the failure", host.agent.uid, |it| it["collector"]["state"] == "failed");
    assert_eq!(
        (&shown["collector"]["error"], &shown["collector"]["message"]),
        (&json!("download"), &json!("HTTP 502"))
    );
    let again = ampora_test_kit::eventually("the next turn", || host.agent.next().packages_available);
    assert_eq!((again.all_packages_hash, host.agent.offers.len()), (offer.all_packages_hash, 0));
}

fn c_225_the_whole_set() {
    let server = server::shared();
    let mut host = Host::new(&server, Via::WebSocket);
    let (first, _) = host.offered();
    host.report(&first, PackageStatusEnum::Installed);
    let files = host.agent.offer();
    assert!(files.config.unwrap().config_map.contains_key("ampora.collector"));
    host.agent.report(&files.config_hash, RemoteConfigStatuses::Applied);
    host.assign("2.0.0");
    let both = host.offer_of(2);
    host.report(&both, PackageStatusEnum::Downloading);
    // An agent that leaves its group is told to remove everything.
    server.put_group_with(&host.agent.label, &json!({"selector": "conf=nobody"}));
    let cancelled = host.agent.next_matching("an offer without the download", |message| {
        message.packages_available.as_ref().is_some_and(|it| it.packages.values().all(|it| it.version == "1.0.0"))
    });
    assert_eq!(cancelled.packages_available.unwrap().all_packages_hash.len(), 32);
}

fn c_228_statuses() {
    let server = server::shared();
    let mut agent = Agent::introduced(&server, Via::WebSocket);
    let download_details = Some(PackageDownloadDetails { download_percent: f64::NAN, download_bytes_per_second: 1.0 });
    let status = |status| PackageStatus { name: "other".to_owned(), status, download_details, ..Default::default() };
    let packages = [0, 1, 2, 3, 4, 99].map(|number| (format!("p{number}"), status(number))).into();
    let statuses = PackageStatuses { packages, error_message: "no room".to_owned(), ..PackageStatuses::default() };
    assert_eq!(agent.send_part(|message| message.package_statuses = Some(statuses)).error_response, None);
    let page =
        server.wait_for_resource("the event", agent.uid, "/history?kind=packages", |it| it["items"][0].is_object());
    let body = &page["items"][0]["body"];
    let shown = body["packages"].as_array().unwrap().iter().map(|it| format!("{}={}", it["name"], it["status"]));
    let expected = "p0=installed p1=install_pending p2=installing p3=install_failed p4=downloading p99=unknown";
    assert_eq!(
        (shown.collect::<Vec<_>>().join(" ").replace('"', ""), &body["error"]),
        (expected.to_owned(), &json!("no room"))
    );
}

fn c_231_plain_download() {
    let server = server::shared();
    let mut host = Host::new(&server, Via::WebSocket);
    let (_, file) = host.offered();
    let response = host.get(&file, &[("Accept-Encoding", "gzip")]);
    assert_eq!((response.status, response.header("content-length")), (200, Some("200000")));
    assert!(response.header("content-encoding").is_none() && response.body == host.file.as_bytes());
}

fn c_232_ranges() {
    let server = server::shared();
    let mut host = Host::new(&server, Via::WebSocket);
    let (_, file) = host.offered();
    let tag = host.get(&file, &[]).header("etag").unwrap().to_owned();
    for (range, first, last) in [("100-", 100, 199_999), ("70000-70009", 70_000, 70_009), ("-5", 199_995, 199_999)] {
        let response = host.get(&file, &[("Range", &format!("bytes={range}")), ("If-Range", &tag)]);
        assert_eq!(
            (response.status, response.header("content-range")),
            (206, Some(&*format!("bytes {first}-{last}/200000")))
        );
        assert!(response.body == host.file.as_bytes()[first..=last], "{range}");
    }
    assert_eq!(host.get(&file, &[("Range", "bytes=200000-")]).status, 416);
}

fn c_233_authorization() {
    let server = server::with_token_auth();
    let mut host =
        Host::of(Agent::with_token(&server, Via::Http, messages::uid(), &server.create_enrollment_token(&json!({})).1));
    let (_, file) = host.offered();
    let status = |headers| http::once(server.opamp_addr, "GET", path(&file), headers, b"").status;
    assert_eq!(
        [status(&[]), status(&[("Authorization", "Bearer ampx_0")]), host.get(&file, &[]).status],
        [401, 401, 200]
    );
}

fn c_235_urls() {
    let server = Server::start(&[]);
    let mut host = Host::new(&server, Via::Http);
    let (offer, file) = host.offered();
    let (uid, label) = (host.agent.uid, host.agent.label.clone());
    let Host { signer, file: text, .. } = host;
    let server = server.stop_and_restart();
    let mut host = Host { agent: Agent::with_uid(&server, Via::Http, uid, label), signer, file: text };
    assert_eq!(host.get(&file, &[]).status, 200);
    host.agent.capabilities |= TAKES_PACKAGES;
    let again = host.hello().map_or_else(|| host.offer_of(1), |offer| *offer);
    assert_eq!(again.all_packages_hash, offer.all_packages_hash);
}

fn c_236_signatures() {
    let server = Server::start(&[]);
    let mut host = Host::new(&server, Via::WebSocket);
    let (_, file) = host.offered();
    let text = std::str::from_utf8(&file.signature).unwrap();
    assert_eq!(host.signer.sign(text.parse::<Signature>().unwrap().manifest), text);
    let key = fs::read_to_string(host.signer.private_key()).unwrap();
    let mut search = std::process::Command::new("grep");
    let found = search.args(["-rqF", "--", key.lines().nth(1).unwrap()]).arg(server.data_dir()).status();
    assert_eq!(found.unwrap().code(), Some(1), "the node has the private key");
}

fn c_237_downloads_beside_heartbeats() {
    let server = Server::start(&["packages.bytes_per_second=10000"]);
    let mut host = Host::new(&server, Via::Http);
    let (_, file) = host.offered();
    let start = |_| {
        let mut download = Http::connect(server.opamp_addr);
        download.request("GET", path(&file), &headers(&file), b"");
        (download.try_head().unwrap().0, download)
    };
    let downloads: Vec<_> = (0..10).map(start).collect();
    assert_eq!([downloads[0].0, downloads[9].0], [200, 503], "one agent cannot take all places");
    assert_eq!(host.agent.send_heartbeat().error_response, None);
    Agent::introduced(&server, Via::WebSocket);
}

fn c_238_capability() {
    assert_eq!(Agent::new(&server::shared(), Via::Http).hello().capabilities & 0x18, 0x18);
}
