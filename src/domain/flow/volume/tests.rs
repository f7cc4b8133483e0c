//! Tests of the ledger with collectors that export once a minute.

use super::*;

fn at(seconds: u64) -> WallTime {
    WallTime::from_ms(1_800_000_000_000 + seconds * 1000)
}

fn with_place<T>(team: &str, destination: &str, run: impl FnOnce(Place<'_>) -> T) -> T {
    let [team, destination]: [Arc<str>; 2] = [team.into(), destination.into()];
    run(Place { team: Some(&team), group: &team, signal: Signal::Logs, destination: &destination })
}

fn rates_of(ledgers: &[&Ledger], team: &str, window: Window) -> BTreeMap<String, Rate> {
    let mut sum = Tallies::new();
    ledgers.iter().for_each(|ledger| merge(&mut sum, ledger.tallies(&[(team.into(), window)].into())));
    let all = sum.iter().flat_map(|(route, services)| rates(services, window).map(move |it| (route, it)));
    all.map(|((.., destination), (service, rate))| (format!("{service} to {destination}"), rate)).collect()
}

#[test]
fn every_window_has_the_true_rate_whatever_the_phase_of_the_exports_and_the_node_that_they_reach() {
    for phase in [0, 7, 31, 59] {
        let mut ledgers = [Ledger::default(), Ledger::default()];
        for second in 1..=900 {
            if second >= 60 && second % 60 == phase {
                let ledger = &mut ledgers[usize::from(second % 120 < 60)];
                with_place("a", "out", |place| ledger.count(place, [("cart", 6000)].into_iter(), at(second)));
            }
            ledgers.iter_mut().for_each(|ledger| ledger.sweep(at(second), |_| true));
            if let Some(window) = Window::between(at(50), at(second)) {
                let found = rates_of(&[&ledgers[0], &ledgers[1]], "a", window);
                assert_eq!(found["cart to out"].records, 100.0, "phase {phase} at {second}");
            }
        }
    }
}

#[test]
fn bytes_come_from_the_newest_sizes_and_say_when_other_services_stand_in() {
    let (mut ledger, window) = (Ledger::default(), Window::between(at(100), at(170)).unwrap());
    let size = |bytes| [("cart", Size { records: 10, bytes })].into_iter();
    with_place("a", "out", |place| {
        ledger.count(place, [("cart", 60), ("", 120)].into_iter(), at(150));
        assert_eq!(rates_of(&[&ledger], "a", window)["cart to out"].bytes, None);
        ledger.measure(place, size(9000), at(20));
        let old = rates_of(&[&ledger], "a", window)["cart to out"];
        assert_eq!((old.bytes, old.is_old), (Some(900.0), true));
        ledger.measure(place, size(3000), at(160));
    });
    let found = rates_of(&[&ledger], "a", window);
    assert_eq!(found["cart to out"], Rate { records: 1.0, bytes: Some(300.0), is_rough: false, is_old: false });
    assert_eq!(found["(none) to out"], Rate { records: 2.0, bytes: Some(600.0), is_rough: true, is_old: false });
}

#[test]
fn names_beyond_the_limit_of_one_team_count_as_other_and_cost_no_other_team_its_names() {
    let (mut ledger, window) = (Ledger::default(), Window::between(at(0), at(70)).unwrap());
    let names: Vec<_> = (0..TEAM_CELLS_MAX + 2).map(|number| number.to_string()).collect();
    with_place("a", "out", |place| ledger.count(place, names.iter().map(|name| (&**name, 60)), at(30)));
    with_place("a", "new", |place| ledger.count(place, [("cart", 60)].into_iter(), at(30)));
    with_place("b", "new", |place| ledger.count(place, [("cart", 60)].into_iter(), at(30)));
    let found = rates_of(&[&ledger], "a", window);
    assert_eq!((found["(other) to out"].records, found["(other) to (other)"].records), (2.0, 1.0));
    assert_eq!(found.len(), TEAM_CELLS_MAX + 2);
    assert!(rates_of(&[&ledger], "b", window).contains_key("cart to new"));

    ledger.sweep(at(600), |_| true);
    with_place("a", "new", |place| ledger.count(place, [("cart", 60)].into_iter(), at(600)));
    assert!(rates_of(&[&ledger], "a", Window::between(at(550), at(620)).unwrap()).contains_key("cart to new"));
}

#[test]
fn a_window_is_not_covered_by_a_ledger_that_began_in_it_or_has_forgotten_its_start() {
    let window = Window::between(at(0), at(310)).unwrap();
    assert!(window.is_covered(at(0), at(480)));
    assert!(!window.is_covered(at(15), at(310)) && !window.is_covered(at(0), at(500)));
    assert!(window.shifted(at(310), at(3910)).is_covered(at(3600), at(3910)));
}
