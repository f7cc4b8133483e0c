//! Tests of the ledger with collectors that export once a minute.

use super::*;

fn at(seconds: u64) -> WallTime {
    WallTime::from_ms(1_800_000_000_000 + seconds * 1000)
}

fn with_place<T>(team: &str, destination: &str, run: impl FnOnce(Place<'_>) -> T) -> T {
    let [team, destination]: [Arc<str>; 2] = [team.into(), destination.into()];
    run(Place { team: Some(&team), group: &team, signal: Signal::Logs, destination: &destination })
}

fn service(name: &str) -> ResourceNames<'_> {
    ResourceNames::of([("service.name", name)])
}

fn usage_of(ledgers: &[&Ledger], team: &str, window: Window) -> Usage {
    let windows = [(team.into(), window)].into();
    let mut sum = Tallies::default();
    ledgers.iter().for_each(|ledger| sum.merge(ledger.tallies(&windows)));
    sum.into_usage(&windows).remove(team).unwrap()
}

fn amounts_of(ledgers: &[&Ledger], team: &str, window: Window) -> BTreeMap<String, Amount> {
    let streams = usage_of(ledgers, team, window).streams.into_iter();
    streams
        .map(|(stream, amount)| (format!("{} to {}", stream.producer.service(), stream.destination), amount))
        .collect()
}

#[test]
fn every_window_has_the_true_rate_whatever_the_phase_of_the_exports_and_the_node_that_they_reach() {
    for phase in [0, 7, 31, 59] {
        let mut ledgers = [Ledger::default(), Ledger::default()];
        for second in 1..=900 {
            if second >= 60 && second % 60 == phase {
                let ledger = &mut ledgers[usize::from(second % 120 < 60)];
                with_place("a", "out", |place| ledger.count(place, [(service("cart"), 6000)].into_iter(), at(second)));
            }
            ledgers.iter_mut().for_each(|ledger| ledger.sweep(at(second), |_| true));
            if let Some(window) = Window::between(at(50), at(second)) {
                let found = amounts_of(&[&ledgers[0], &ledgers[1]], "a", window);
                assert_eq!(found["cart to out"].records, 6000 * u64::from(window.minutes), "phase {phase} at {second}");
            }
        }
    }
}

#[test]
fn bytes_come_from_the_newest_sizes_of_the_revision_and_say_when_other_services_stand_in() {
    let mut ledger = Ledger::default();
    let window = Window::between(at(50), at(170)).unwrap();
    let size = |bytes| [(service("cart"), Size { records: 10, bytes })].into_iter();
    let bytes = |ledger: &Ledger, row: &str| amounts_of(&[ledger], "a", window)[row].bytes();
    with_place("a", "out", |place| {
        ledger.count(place, [(service("cart"), 1), (service(""), 2)].into_iter(), at(150));
        ledger.measure(place, size(70_000), at(20));
        assert_eq!(bytes(&ledger, "cart to out"), ByteCount::NotMeasured, "that size is of an earlier revision");
        ledger.measure(place, size(9000), at(70));
        assert_eq!(bytes(&ledger, "cart to out"), ByteCount::Measured(900.0));
        ledger.measure(place, size(3000), at(160));
    });
    assert_eq!(bytes(&ledger, "cart to out"), ByteCount::Measured(300.0));
    assert_eq!(bytes(&ledger, "(none) to out"), ByteCount::Estimated(600.0));
}

#[test]
fn a_dropped_export_counts_only_for_its_group_and_its_window() {
    let mut ledger = Ledger::default();
    ledger.note_dropped(&"a".into(), at(30));
    let dropped =
        |group, from| usage_of(&[&ledger], group, Window::between(at(from), at(from + 70)).unwrap()).dropped_exports;
    assert_eq!([dropped("a", 0), dropped("b", 0), dropped("a", 60)], [1, 0, 0]);
}

#[test]
fn names_beyond_the_limit_of_one_team_count_as_other_and_cost_no_other_team_its_names() {
    let (mut ledger, window) = (Ledger::default(), Window::between(at(0), at(70)).unwrap());
    let names: Vec<_> = (0..TEAM_CELLS_MAX + 2).map(|number| number.to_string()).collect();
    with_place("a", "out", |place| ledger.count(place, names.iter().map(|name| (service(name), 60)), at(30)));
    with_place("a", "new", |place| ledger.count(place, [(service("cart"), 60)].into_iter(), at(30)));
    with_place("b", "new", |place| ledger.count(place, [(service("cart"), 60)].into_iter(), at(30)));
    let found = amounts_of(&[&ledger], "a", window);
    assert_eq!((found["(other) to out"].records, found["(other) to (other)"].records), (120, 60));
    assert_eq!(found.len(), TEAM_CELLS_MAX + 2);
    assert!(amounts_of(&[&ledger], "b", window).contains_key("cart to new"));

    ledger.sweep(at(600), |_| true);
    with_place("a", "new", |place| ledger.count(place, [(service("cart"), 60)].into_iter(), at(600)));
    assert!(amounts_of(&[&ledger], "a", Window::between(at(550), at(620)).unwrap()).contains_key("cart to new"));
}

#[test]
fn a_window_is_not_covered_by_a_ledger_that_began_in_it_or_has_forgotten_its_start() {
    let window = Window::between(at(0), at(310)).unwrap();
    assert!(window.is_covered(at(0), at(480)));
    assert!(!window.is_covered(at(15), at(310)) && !window.is_covered(at(0), at(500)));
    assert!(window.shifted(at(310), at(3910)).is_covered(at(3600), at(3910)));
}
