//! Writes the "did you mean" hint for a misspelled name.

/// The least similarity, from 0 to 1, at which a known word is suggested.
const SIMILARITY_MIN: f64 = 0.6;
/// Maximum number of known words that are listed.
const LISTED_MAX: usize = 8;

/// Names the known word that is nearest to an unknown one. If none is near, lists them all, provided that they are few.
pub(super) fn did_you_mean(unknown: &str, known: &[&str]) -> Option<String> {
    let unknown = unknown.to_lowercase();
    let scored = known.iter().map(|word| (strsim::normalized_damerau_levenshtein(&unknown, word), word));
    match scored.filter(|(score, _)| *score >= SIMILARITY_MIN).max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, nearest)) => Some(format!("did you mean {nearest:?}?")),
        None => (1..=LISTED_MAX).contains(&known.len()).then(|| format!("use one of {}", known.join(", "))),
    }
}
