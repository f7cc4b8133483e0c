//! Runs the machine on a model of a host, whose power can be cut between any two steps.

use std::collections::VecDeque;

use ampora_proto::wire::{AgentConfigFile, AgentConfigMap};

use super::*;

const RULES: Rules = Rules { apply_ms: 5_000, health_timeout_ms: 30_000, takes_packages: true };
const END: BootTime = BootTime::from_ms(200_000);

/// Returns a configuration with a package of its own. The name is its hash, and says how its collector behaves.
fn remote_config(name: &'static str) -> RemoteConfig {
    let body = format!("# {name}@1.0.0 {}", "0".repeat(64)).into();
    let config_map = [(CollectorChoice::FILE_NAME.to_owned(), AgentConfigFile { body, ..Default::default() })].into();
    RemoteConfig { config: Some(AgentConfigMap { config_map }), config_hash: name.into() }
}

fn name(remote_config: &RemoteConfig) -> &str {
    let is_stand_in = remote_config.config_hash.is_empty() && remote_config.config.is_some();
    if is_stand_in { "a stand-in" } else { std::str::from_utf8(&remote_config.config_hash).unwrap() }
}

fn works(name: &str) -> bool {
    ["old", "older", "new", "ill", "a stand-in"].contains(&name)
}

#[derive(Clone, Default)]
struct Host {
    disk: Record,
    /// How many more saves fail.
    failing_saves: usize,
    is_disk_outdated: bool,
    /// Whether the collector of the host refuses the files of a package.
    refuses_to_stand_in: bool,
    /// The offers that the server has yet to get an answer to.
    offers: VecDeque<&'static str>,
    /// Whether the server is out of reach after a power cut.
    loses_server: bool,
    collector: Option<RemoteConfig>,
    status: Option<RemoteConfigStatus>,
    stops: usize,
}

impl Host {
    fn running(working: &'static str, offers: &[&'static str]) -> Self {
        let (last_remote_config_hash, status) = (working.into(), Applied.into());
        let status = Some(RemoteConfigStatus { last_remote_config_hash, status, error_message: String::new() });
        let disk = Record { working: Some(remote_config(working)), status, ..Record::default() };
        Self { disk, offers: offers.iter().copied().collect(), ..Self::default() }
    }

    /// Starts the supervisor. Returns `true` if the power was cut, which happens after `steps` effects.
    fn boot(&mut self, mut steps: usize) -> bool {
        (self.collector, self.status) = (None, None);
        let (mut machine, mut now, mut checked) = (Machine::new(RULES, self.disk.clone()), BootTime::ZERO, None);
        let names = self.offers.iter().copied().chain(["old", "older", "new"]);
        let mut inputs = VecDeque::from([Input::Stored(
            names.map(|name| choice_of(&remote_config(name)).unwrap().unwrap()).collect(),
        )]);
        let mut is_offered = false;
        for _ in 0..1_000 {
            let answer = self.status.as_ref().filter(|status| status.status() != Applying);
            if self.offers.front().is_some_and(|it| answer.is_some_and(|status| status.last_remote_config_hash == *it))
            {
                is_offered = self.offers.pop_front().is_none();
            }
            let offer = || {
                self.offers
                    .front()
                    .filter(|_| !std::mem::replace(&mut is_offered, true))
                    .map(|it| Input::Offer(remote_config(it)))
            };
            let input = match (inputs.pop_front().or_else(offer), machine.deadline()) {
                (Some(input), _) => input,
                (None, Some(at)) if at < END => {
                    now = now.max(at);
                    Input::Tick
                }
                (None, _) => return false,
            };
            for effect in machine.handle(now, input) {
                let Some(left) = steps.checked_sub(1) else {
                    self.offers.retain(|_| !self.loses_server);
                    return true;
                };
                steps = left;
                self.carry_out(effect, &mut checked, &mut inputs);
            }
        }
        panic!("the machine does not come to rest: {machine:?}");
    }

    fn carry_out(&mut self, effect: Effect, checked: &mut Option<RemoteConfig>, inputs: &mut VecDeque<Input>) {
        let failure = |fault| Failure(fault, "as expected".to_owned());
        match effect {
            Effect::Save(_) if self.failing_saves > 0 => {
                self.failing_saves -= 1;
                self.is_disk_outdated = true;
                inputs.push_front(Input::SaveFailed);
            }
            Effect::Save(record) => {
                self.disk = *record;
                self.is_disk_outdated = false;
            }
            Effect::Check { remote_config, depth } => {
                inputs.push_back(Input::Checked(match name(&remote_config) {
                    "a stand-in" if self.refuses_to_stand_in && depth == CheckDepth::ValidateWithMinVersion => {
                        Err(failure(Fault::Refused))
                    }
                    "refused" if depth != CheckDepth::Read => Err(failure(Fault::Refused)),
                    "damaged" => Err(failure(Fault::Checksum)),
                    name => Ok(CheckedConfig { has_pipelines: !name.is_empty() }),
                }));
                *checked = Some(remote_config);
            }
            Effect::Stop => {
                (self.collector, self.stops) = (None, self.stops + 1);
                inputs.push_back(Input::Exited("stopped".to_owned()));
            }
            Effect::Start => {
                let remote_config = checked.take().unwrap();
                assert_eq!(self.collector, None, "a second collector");
                assert!(self.is_disk_outdated || remote_config == self.disk.current(), "an unrecorded collector");
                let failing = if name(&remote_config).starts_with("ill") {
                    vec!["receiver:kafka".to_owned()]
                } else {
                    Vec::new()
                };
                if !["hangs", "exits", "refused", "spoilt"].contains(&name(&remote_config)) {
                    inputs.push_back(Input::Health { has_started: true, failing });
                }
                if ["exits", "exits-later", "refused", "spoilt"].contains(&name(&remote_config)) {
                    inputs.push_back(Input::Exited("exited unexpectedly".to_owned()));
                } else {
                    self.collector = Some(remote_config);
                }
            }
            Effect::Report(status) => {
                assert!(self.is_disk_outdated || self.disk.status.as_ref() == Some(&status), "an unrecorded status");
                self.status = Some(status);
            }
        }
    }

    /// Returns the configuration that runs, and the last status.
    fn outcome(&self) -> String {
        let status = self.status.clone().unwrap_or_default();
        let (hash, fault) =
            (String::from_utf8_lossy(&status.last_remote_config_hash), status.error_message.split(':').next());
        let running = self.collector.as_ref().map_or("nothing", name);
        format!("{running} runs, {hash} {:?} {}", status.status(), fault.unwrap()).trim().to_owned()
    }

    fn settled(mut self) -> Self {
        assert!(!self.boot(usize::MAX));
        self
    }

    /// Cuts the power at every step, and then at every step of the next `cuts - 1` starts. Returns all outcomes.
    fn outcomes(&self, cuts: usize) -> std::collections::BTreeSet<String> {
        let end = self.clone().settled();
        assert!(end.collector.as_ref().is_some_and(|remote_config| works(name(remote_config))), "{}", end.outcome());
        assert_eq!((&end.collector, &end.disk.trial), (&end.disk.working, &None));
        let after_cut = |steps| Some(self.clone()).filter(|_| cuts > 0).and_then(|mut it| it.boot(steps).then_some(it));
        (0..).map_while(after_cut).flat_map(|host| host.outcomes(cuts - 1)).chain([end.outcome()]).collect()
    }
}

#[test]
fn power_cuts_at_any_steps_end_in_a_working_configuration_and_a_true_status() {
    for (offers, expected) in [
        (&["new"][..], "new runs, new Applied"),
        (&["refused"], "old runs, refused Failed refused"),
        (&["damaged"], "old runs, damaged Failed checksum"),
        (&["exits"], "old runs, exits Failed exited"),
        (&["exits-later"], "old runs, exits-later Failed exited"),
        (&["hangs"], "old runs, hangs Failed exited"),
        (&["ill"], "old runs, ill Failed exited"),
        (&["exits", "old"], "old runs, old Applied"),
        (&["new", "exits"], "new runs, exits Failed exited"),
    ] {
        assert_eq!(Vec::from_iter(Host::running("old", offers).outcomes(2)), [expected]);
    }
}

#[test]
fn power_cuts_need_no_server_to_end_well() {
    for (offer, expected) in [("new", "new runs, new Applied"), ("exits", "old runs, exits Failed exited")] {
        let outcomes = Host { loses_server: true, ..Host::running("old", &[offer]) }.outcomes(3);
        assert_eq!(outcomes, [expected.to_owned(), "old runs, old Applied".to_owned()].into());
    }
}

#[test]
fn a_trial_that_takes_the_host_down_is_given_up() {
    let mut host = Host { loses_server: true, ..Host::running("old", &["new"]) };
    for _ in 0..=INTERRUPTIONS_MAX {
        let is_tried = |steps| {
            Some(host.clone())
                .and_then(|mut it| (it.boot(steps) && it.collector == Some(remote_config("new"))).then_some(it))
        };
        host = (0..20).find_map(is_tried).unwrap();
    }
    assert_eq!(host.settled().outcome(), "old runs, new Failed exited");
}

#[test]
fn a_refusal_never_stops_the_collector() {
    let host = Host::running("old", &["refused"]).settled();
    assert_eq!((host.stops, &*host.outcome()), (0, "old runs, refused Failed refused"));
}

#[test]
fn a_full_disk_holds_nothing_up_and_the_record_is_saved_once_there_is_space() {
    for (offer, expected) in [("older", "older runs, older Applied"), ("exits", "old runs, exits Failed exited")] {
        let host = Host::running("old", &[offer]);
        assert_eq!(Host { failing_saves: usize::MAX, ..host.clone() }.settled().outcome(), expected);
        assert_eq!(Host { failing_saves: 5, ..host.clone() }.settled().disk, host.settled().disk);
    }
}

#[test]
fn the_collector_of_the_host_stands_in_only_if_it_accepts_the_files() {
    for offers in [&[][..], &["exits"]] {
        let host = Host::running("damaged", offers);
        assert_eq!(host.clone().settled().collector, Some(without_package(&remote_config("damaged"))));
        assert_eq!(Host { refuses_to_stand_in: true, ..host }.settled().collector, None);
    }
    // The program may also turn out to be lost when a trial has failed.
    let mut host = Host::running("damaged", &[]);
    host.disk.failure = Some("exited: as expected".to_owned());
    assert!(host.settled().collector.is_some());
}

#[test]
fn a_component_that_was_failing_before_does_not_count() {
    assert_eq!(Host::running("ill", &["ill-too"]).settled().outcome(), "ill-too runs, ill-too Applied");
}

#[test]
fn without_a_working_configuration_the_new_one_is_tried_for_ever() {
    let host = Host { offers: ["exits"].into(), ..Host::default() }.settled();
    assert_eq!(
        (&*host.outcome(), &host.disk.trial),
        ("nothing runs, exits Failed exited", &Some(remote_config("exits")))
    );
    assert_eq!(Host { offers: ["new"].into(), ..host }.settled().outcome(), "new runs, new Applied");
}

#[test]
fn a_rollback_that_fails_is_reported() {
    assert_eq!(Host::running("spoilt", &["exits"]).settled().outcome(), "nothing runs, exits Failed rollback_failed");
}

#[test]
fn the_previous_package_stands_in_last_and_never_with_its_own_files() {
    let mut host = Host::running("damaged", &[]);
    let previous = host.disk.previous.insert(remote_config("older")).config.as_mut().unwrap();
    previous.config_map.insert("rolled-back".to_owned(), AgentConfigFile::default());
    for (refuses_to_stand_in, package) in [(false, Ok(None)), (true, choice_of(&remote_config("older")))] {
        let host = Host { refuses_to_stand_in, ..host.clone() };
        assert_eq!(Vec::from_iter(host.outcomes(2)), ["a stand-in runs, damaged Failed checksum"]);
        let running = host.settled().collector.unwrap();
        assert_eq!(choice_of(&running), package);
        assert!(!running.config.unwrap().config_map.contains_key("rolled-back"));
    }
}

#[test]
fn other_files_under_the_running_hash_are_checked_but_the_same_files_are_not() {
    let running = RemoteConfig { config: Some(AgentConfigMap::default()), config_hash: "old".into() };
    let config_map = [("ampora.readers".to_owned(), AgentConfigFile::default())].into();
    let with_reader = RemoteConfig { config: Some(AgentConfigMap { config_map }), ..running.clone() };
    for (offer, is_checked) in [(running.clone(), false), (with_reader, true)] {
        let record = Record { working: Some(running.clone()), ..Host::running("old", &[]).disk };
        let effects = Machine::new(RULES, record).handle(BootTime::ZERO, Input::Offer(offer.clone()));
        assert_eq!(effects.contains(&Effect::Check { remote_config: offer, depth: CheckDepth::Validate }), is_checked);
    }
}
