//! The statistical comparison that all gates use.
//!
//! A *sign*, in the sense of a warning sign, is an event that may indicate a bad revision, such as a failure or the
//! departure of an agent. The *control* is the set of agents with which those on the new revision are compared. A sign
//! counts against the new revision only if it is more frequent there than in the control.
//!
//! `docs/reference/gates.md` states the rule for operators. The significance test is the exact conditional test for two
//! Poisson rates (Przyborowski and Wilenski, Biometrika 31, 1940).

/// A rate is higher than another if it is at least this multiple of it.
const FACTOR: f64 = 3.0;

/// A difference is proven if its p-value is at most this. The limit is low because a gate tests many times in one
/// rollout.
const PROVEN_P_VALUE: f64 = 0.000_1;

/// For [`Sign::Ordinary`], a p-value of at least this gives [`Answer::Same`] instead of [`Answer::Unproven`].
const NOISE_P_VALUE: f64 = 0.005;

/// If at least this many agents on the new revision have a fault, a single faulty agent in the control is ignored.
pub const OUTVOTING_AGENTS: u32 = 3;

/// The kind of a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// An event that does not occur in a working fleet, such as a failure, a reported error or lost data. Its exposure
    /// is a number of agents.
    Fault,
    /// An event that occurs all the time in a working fleet, such as the departure of a pod.
    Ordinary,
}

/// The rate of a sign on one side of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rate {
    /// The number of times that the sign was seen.
    pub signs: u32,
    /// The amount of evidence: the agents that could have shown the sign, multiplied by the observed time if that
    /// differs between the sides.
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
    // A single control agent that reports a fault, perhaps falsely, must not mask the faults of the new revision.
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
    match p_value(new.signs, control.signs, new_exposure / (new_exposure + control_exposure)) {
        ..=PROVEN_P_VALUE => Answer::Worse,
        NOISE_P_VALUE.. if sign == Sign::Ordinary && control.signs > 0 => Answer::Same,
        _ => Answer::Unproven,
    }
}

/// Returns the p-value: the probability that at most `control_signs` of all signs occur in the control, if each sign
/// occurs on the new revision with the probability `new_share`.
fn p_value(new_signs: u32, control_signs: u32, new_share: f64) -> f64 {
    let all = f64::from(new_signs) + f64::from(control_signs);
    let log_odds = ((1.0 - new_share) / new_share).ln();
    // The terms are logarithms, because the first ones are too small for a float.
    let terms = (0..=control_signs).map(f64::from).scan(all * new_share.ln(), |term, in_control| {
        Some(std::mem::replace(term, *term + log_odds + ((all - in_control) / (in_control + 1.0)).ln()))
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
            assert!((p_value(own, others, share) - expected).abs() < 1e-9, "{own} and {others}");
        }
        assert!((p_value(5_000, 5_000, 0.5) - 0.504).abs() < 1e-3);
    }
}
