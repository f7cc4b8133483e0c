//! Tests of the rule for silence: single cases, and a simulated month that counts false and missed incidents.

use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::*;

const SPAN_MS: u64 = 300_000;
const HOUR: u64 = 60;
const DAY_MINUTES: u64 = 24 * HOUR;
const DAYS: u64 = 30;

/// The ways in which sources behave when nothing is wrong.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rhythm {
    /// Its rate follows the number of pods, which changes all the time.
    Autoscaled,
    /// It is scaled to zero at night.
    Nights,
    /// It also rests at weekends.
    Weekends,
    /// It is so quiet at night that single items arrive by chance.
    Trickle,
    /// A job runs for ten minutes in each hour.
    HourlyJob,
    /// A job runs for some hours each night.
    NightlyJob,
    /// A job runs on one day of the week.
    WeeklyJob,
    /// It is stopped for twenty minutes once a week.
    Maintenance,
}

const RHYTHMS: [Rhythm; 8] = {
    use Rhythm::*;
    [Autoscaled, Nights, Weekends, Trickle, HourlyJob, NightlyJob, WeeklyJob, Maintenance]
};

/// A source with its own time zone, first day of the week, and start and end on each day.
struct Source {
    rhythm: Rhythm,
    offset: u64,
    jitter: Vec<[u64; 2]>,
    random: SmallRng,
}

impl Source {
    fn new(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let jitter = (0..DAYS + 8).map(|_| [0; 2].map(|_| random.random_range(0..HOUR))).collect();
        let rhythm = RHYTHMS[usize::try_from(seed).unwrap() % RHYTHMS.len()];
        Self { rhythm, offset: random.random_range(0..7 * DAY_MINUTES), jitter, random }
    }

    /// Returns the items of one minute.
    fn items(&mut self, minute: u64) -> u32 {
        let (day, time) = ((minute + self.offset) / DAY_MINUTES, (minute + self.offset) % DAY_MINUTES);
        let [early, late] = self.jitter[usize::try_from(day).unwrap()];
        let within = |from: u64, to: u64| (from * HOUR + early..to * HOUR + late).contains(&time);
        let is_active = match self.rhythm {
            Rhythm::Autoscaled => true,
            Rhythm::Nights => within(6, 21),
            Rhythm::Weekends => within(7, 18) && day % 7 < 5,
            Rhythm::Trickle if !within(7, 18) => return self.random.random_bool(0.3).into(),
            Rhythm::Trickle => true,
            Rhythm::HourlyJob => time % HOUR < 10,
            Rhythm::NightlyJob => within(1, 4),
            Rhythm::WeeklyJob => within(9, 15) && day % 7 == 6,
            Rhythm::Maintenance => day % 7 != 2 || !(3 * HOUR + early..3 * HOUR + early + 20).contains(&time),
        };
        if is_active { self.random.random_range(600..60_000) } else { 0 }
    }
}

fn at(minute: u64) -> WallTime {
    WallTime::from_ms(1_800_000_000_000 + minute * 60_000)
}

/// Feeds the items of one minute, and returns whether the source is then silent.
fn feed(watch: &mut SourceWatch, minute: u64, items: u32) -> bool {
    let activity =
        if items > 0 { Activity::Active { rate: f64::from(items) / 60.0, age_ms: 0 } } else { Activity::Idle };
    watch.observe(activity, at(minute), SPAN_MS);
    watch.silent_since().is_some()
}

/// Feeds stretches of `(minutes, items)`, and returns the minutes at which the source fell silent.
fn silences(stretches: &[(u64, u32)]) -> Vec<u64> {
    let (mut watch, mut was_silent) = (SourceWatch::new(at(0), false), false);
    let minutes = stretches.iter().flat_map(|(minutes, items)| (0..*minutes).map(move |_| *items)).zip(1..);
    let falls = minutes.filter(|(items, minute)| {
        let is_silent = feed(&mut watch, *minute, *items);
        !std::mem::replace(&mut was_silent, is_silent) && is_silent
    });
    falls.map(|(_, minute)| minute).collect()
}

#[test]
fn only_a_steady_source_with_enough_items_falls_silent() {
    assert_eq!(silences(&[(30, 600), (60, 0)]), [35]);
    assert!(silences(&[(29, 600), (60, 0)]).is_empty());
    assert_eq!(silences(&[(60, 1), (60, 0)]), [80]);
}

#[test]
fn a_source_that_has_just_returned_is_still_steady() {
    assert_eq!(silences(&[(30, 600), (10, 0), (2, 600), (10, 0)]), [35, 47]);
}

#[test]
fn gaps_that_end_by_themselves_earn_patience() {
    assert_eq!(silences(&[(30, 600), (3, 0), (10, 600), (6, 0), (10, 600), (60, 0)]), [73]);
}

#[test]
fn a_pause_of_yesterday_excuses_only_one_of_its_length() {
    let day = [(23 * HOUR, 600), (HOUR, 0)];
    assert_eq!(silences(&[day, day].concat()), [23 * HOUR + 5]);
    let [_, second] = silences(&[&day[..], &[day[0], (6 * HOUR, 0)]].concat())[..] else { panic!("two silences") };
    assert!((49 * HOUR..50 * HOUR).contains(&second), "{second}");
}

#[test]
fn the_time_without_reports_is_no_pause() {
    let mut watch = SourceWatch::new(at(0), false);
    assert!((1..=30).all(|minute| !feed(&mut watch, minute, 600)));
    watch.observe(Activity::Unknown, at(90), SPAN_MS);
    assert_eq!((91..100).find(|minute| feed(&mut watch, *minute, 0)), Some(95));
    watch.observe(Activity::Unknown, at(100), SPAN_MS);
    assert_eq!(watch.silent_since(), Some(at(90)));
}

mod slow {
    use super::*;

    /// From the second week on, a copy of each steady source is stopped for good about once a day.
    #[test]
    fn a_month_has_few_false_incidents_and_misses_few_stops() {
        let (sources, mut falsely_silent, mut delays) = (200, Vec::new(), Vec::new());
        for seed in 0..sources {
            // A node begins to watch a source with its first items.
            let mut source = Source::new(seed);
            let first = (0..).find(|minute| source.items(*minute) > 0).unwrap();
            let mut watch = SourceWatch::new(at(first), false);
            let (mut was_silent, mut active_minutes) = (false, 0);
            for minute in first..DAYS * DAY_MINUTES {
                let items = source.items(minute);
                let is_silent = feed(&mut watch, minute, items);
                let is_judged = minute >= 7 * DAY_MINUTES;
                if is_judged && is_silent && !was_silent && falsely_silent.last() != Some(&(seed, source.rhythm)) {
                    falsely_silent.push((seed, source.rhythm));
                }
                (was_silent, active_minutes) = (is_silent, if items >= 600 { active_minutes + 1 } else { 0 });
                if is_judged && active_minutes > 30 && source.random.random_range(0..DAY_MINUTES) == 0 {
                    let mut stopped = watch.clone();
                    delays.push((1..7 * DAY_MINUTES).find(|delay| feed(&mut stopped, minute + delay, 0)));
                }
            }
        }
        let within = |minutes| delays.iter().flatten().filter(|delay| **delay <= minutes).count();
        let figures = format!(
            "false: {falsely_silent:?}; of {} stops, {} found within 6 minutes, {} within a day, {} within a week",
            delays.len(),
            within(6),
            within(DAY_MINUTES),
            within(7 * DAY_MINUTES)
        );
        assert!(delays.len() > 2000 && falsely_silent.len() as u64 * 100 <= sources, "{figures}");
        assert!(
            within(7 * DAY_MINUTES) * 100 >= delays.len() * 99 && within(6) * 100 >= delays.len() * 80,
            "{figures}"
        );
        eprintln!("{figures}");
    }
}
