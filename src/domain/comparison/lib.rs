//! The one comparison behind all gates: a sign counts against a revision only as far as it is worse than the control.
//!
//! `docs/reference/gates.md` states the rule for operators. The test of chance is the exact conditional test for two
//! Poisson rates (Przyborowski and Wilenski, Biometrika 31, 1940).

/// A rate is higher than another if it is at least this multiple of it.
const FACTOR: f64 = 3.0;

/// A difference is proven if equal rates would produce it at most this often. A gate looks many times in one rollout.
const PROVEN_CHANCE: f64 = 0.000_1;

/// A difference in an ordinary sign is noise if equal rates would produce it more often than this.
const NOISE_CHANCE: f64 = 0.005;

/// The number of agents with a fault against which a single agent of the control does not count.
pub const OUTVOTING_AGENTS: u32 = 3;

/// The kind of a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// A working fleet does not show it, such as a failure, a reported error or lost data. Its exposure is in agents.
    Fault,
    /// A working fleet shows it all the time, such as the departure of a pod.
    Ordinary,
}

/// The rate of a sign on one side of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rate {
    /// The number of times that the sign was seen.
    pub signs: u32,
    /// The amount of evidence: the agents that could have shown the sign, times the time if the sides differ in it.
    pub exposure: u64,
}

impl Rate {
    /// Returns the rate of `signs` among a number of agents.
    pub fn among(signs: u32, agents: u32) -> Self {
        Self { signs, exposure: agents.into() }
    }
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The new revision is worse.
    Worse,
    /// The new revision looks worse, but chance could explain that.
    Unproven,
    /// The new revision is no worse than the control.
    Same,
    /// The control has no exposure.
    NoControl,
}

/// Compares the rate of a sign on the new revision with its rate in the control. Takes time in proportion to the signs.
pub fn compare(sign: Sign, new: Rate, control: Rate) -> Answer {
    if control.exposure == 0 {
        return Answer::NoControl;
    }
    // One lying agent must not be able to protect a revision.
    let is_outvoted = control.signs == 1 && control.exposure > 1 && new.signs >= OUTVOTING_AGENTS;
    if sign == Sign::Fault && new.signs > 0 && (control.signs == 0 || is_outvoted) {
        return Answer::Worse;
    }
    let new_exposure = new.exposure.max(1) as f64;
    let control_exposure = control.exposure as f64;
    let expected = f64::from(control.signs) * new_exposure / control_exposure;
    if new.signs == 0 || f64::from(new.signs) < FACTOR * expected {
        return Answer::Same;
    }
    match chance(new.signs, control.signs, new_exposure / (new_exposure + control_exposure)) {
        ..=PROVEN_CHANCE => Answer::Worse,
        NOISE_CHANCE.. if sign == Sign::Ordinary && control.signs > 0 => Answer::Same,
        _ => Answer::Unproven,
    }
}

/// Returns the probability that at most `others` of `own + others` signs miss a side that each hits with `share`.
fn chance(own: u32, others: u32, share: f64) -> f64 {
    let all = f64::from(own) + f64::from(others);
    let odds = ((1.0 - share) / share).ln();
    // The terms are logarithms, because the first ones are too small for a float.
    let terms = (0..=others).map(f64::from).scan(all * share.ln(), |term, misses| {
        Some(std::mem::replace(term, *term + odds + ((all - misses) / (misses + 1.0)).ln()))
    });
    terms.map(f64::exp).sum()
}

#[cfg(test)]
mod tests {
    use super::{Answer::*, *};

    fn answers<const N: usize>(sign: Sign, cases: [[u32; 4]; N]) -> [Answer; N] {
        cases.map(|[a, of_a, b, of_b]| compare(sign, Rate::among(a, of_a), Rate::among(b, of_b)))
    }

    #[test]
    fn a_fault_is_worse_unless_the_control_shows_it_too() {
        let cases = [[1, 1, 0, 1], [2, 2, 1, 2], [2, 2, 1, 20], [10, 10, 5, 50], [2, 2, 0, 0], [0, 2, 0, 2]];
        assert_eq!(answers(Sign::Fault, cases), [Worse, Same, Unproven, Worse, NoControl, Same]);
    }

    #[test]
    fn one_agent_of_the_control_does_not_count_against_three() {
        assert_eq!(answers(Sign::Fault, [[3, 3, 1, 2], [3, 3, 1, 1], [3, 3, 2, 3]]), [Worse, Same, Same]);
    }

    #[test]
    fn an_ordinary_sign_needs_more_than_chance() {
        let cases = [[1, 4, 0, 16], [5, 4, 0, 16], [6, 4, 0, 16], [3, 4, 2, 16], [7, 15, 8, 15], [12, 4, 4, 16]];
        assert_eq!(answers(Sign::Ordinary, cases), [Unproven, Unproven, Worse, Same, Same, Worse]);
        assert_eq!(
            answers(Sign::Ordinary, [[20_000, 100, 100_000, 1_000], [40_000, 100, 100_000, 1_000]]),
            [Same, Worse]
        );
    }

    #[test]
    fn the_chance_is_the_tail_of_the_binomial_distribution() {
        for (own, others, share, expected) in [(3, 0, 0.5, 0.125), (2, 1, 0.5, 0.5), (3, 2, 0.2, 0.057_92)] {
            assert!((chance(own, others, share) - expected).abs() < 1e-9, "{own} and {others}");
        }
        assert!((chance(5_000, 5_000, 0.5) - 0.504).abs() < 1e-3);
    }
}
