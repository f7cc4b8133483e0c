//! Compares versions of software, as in `agent_version<0.160`.
//!
//! The order is that of Semantic Versioning. The syntax is wider, because agents also report `v0.43.1`, `2.4` and
//! `1.9.0.12`. The rules are part of the evaluation of selectors, so they must not change with a dependency.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

/// The maximum length of a version.
const BYTES_MAX: usize = 128;
/// The maximum number of dot-separated numbers in a version.
const NUMBERS_MAX: usize = 4;
/// How many numbers identify one release: major, minor and patch.
const RELEASE_NUMBERS: usize = 3;

/// How a version must relate to the bound of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display, strum::EnumString)]
pub enum Relation {
    /// `<`.
    #[strum(serialize = "<")]
    Below,
    /// `<=`.
    #[strum(serialize = "<=")]
    AtMost,
    /// `>`.
    #[strum(serialize = ">")]
    Above,
    /// `>=`.
    #[strum(serialize = ">=")]
    AtLeast,
}

impl Relation {
    /// Returns `true` if `version` has this relation to `bound`. Returns `false` if either is not a version.
    pub fn holds(self, version: &str, bound: &str) -> bool {
        let order = Version::parse(version).zip(Version::parse(bound)).map(|(version, bound)| version.compare(&bound));
        order.is_some_and(match self {
            Self::Below => Ordering::is_lt,
            Self::AtMost => Ordering::is_le,
            Self::Above => Ordering::is_gt,
            Self::AtLeast => Ordering::is_ge,
        })
    }
}

/// Returns `true` if the text is a version.
pub(super) fn is_version(text: &str) -> bool {
    Version::parse(text).is_some()
}

struct Version<'a> {
    /// Numbers that are not written are 0.
    numbers: [u64; NUMBERS_MAX],
    /// How many of `numbers` the text contains.
    written_count: usize,
    /// The text after `-`.
    pre_release: Option<&'a str>,
}

/// A part of a pre-release between dots. Numbers precede words.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identifier<'a> {
    Number(u64),
    Word(&'a str),
}

impl<'a> Version<'a> {
    /// Parses `[v]NUMBER[.NUMBER…][-PRE_RELEASE][+BUILD]`. The build does not affect the order.
    fn parse(text: &'a str) -> Option<Self> {
        if text.len() > BYTES_MAX {
            return None;
        }
        let text = text.strip_prefix('v').unwrap_or(text);
        let text = text.split_once('+').map_or(text, |(version, _build)| version);
        let (release, pre_release) = text.split_once('-').map_or((text, None), |(release, rest)| (release, Some(rest)));
        let mut version = Self { numbers: [0; NUMBERS_MAX], written_count: 0, pre_release };
        for number in release.split('.') {
            *version.numbers.get_mut(version.written_count)? = number.parse().ok()?;
            version.written_count += 1;
        }
        (pre_release != Some("")).then_some(version)
    }

    /// Compares this version with a bound. A bound such as `0.160` equals every version that begins with it.
    fn compare(&self, bound: &Self) -> Ordering {
        if bound.written_count < RELEASE_NUMBERS && bound.pre_release.is_none() {
            return self.numbers.iter().take(bound.written_count).cmp(bound.numbers.iter().take(bound.written_count));
        }
        self.numbers.cmp(&bound.numbers).then_with(|| match (self.pre_release, bound.pre_release) {
            (Some(own), Some(other)) => identifiers(own).cmp(identifiers(other)),
            // A release follows its pre-releases.
            (own, other) => own.is_none().cmp(&other.is_none()),
        })
    }
}

fn identifiers(pre_release: &str) -> impl Iterator<Item = Identifier<'_>> {
    pre_release.split('.').map(|text| text.parse().map_or(Identifier::Word(text), Identifier::Number))
}
