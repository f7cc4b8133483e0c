//! The rules by which the files of a revision are rendered.
//!
//! Nodes make the files of a revision themselves, so released rules never change. Better rules get the next number.
//! See `docs/adr/2026-12-29-rules-of-a-release.md`.

use serde::{Deserialize, Serialize};

use super::{LayerSource, RevisionSpecRef};

/// An edition of the rules for rendering files. Its number goes into the hashes of offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FileRules {
    /// A filled-in value takes its type from its text, so `5` is a number.
    ///
    /// A configuration that renders the same under all rules keeps these rules, so that it is offered under the hash of
    /// its files. Parts never use them.
    #[default]
    First = 1,
    /// A filled-in value takes the type of its setting.
    Second = 2,
}

impl FileRules {
    /// The newest rules that this Ampora version knows.
    pub const LATEST: Self = Self::Second;

    /// Returns the rules with this number, if this Ampora version knows them.
    pub fn numbered(number: u8) -> Option<Self> {
        [Self::First, Self::Second].into_iter().find(|rules| *rules as u8 == number)
    }
}

/// An edition of the rules by which a revision with flow gets the metrics of a collector.
///
/// Unlike [`FileRules`], it is in no hash, because the same revision gives the reader only to agents that can export.
/// See `docs/adr/2026-12-31-readers.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReaderRules {
    /// The agent is only offered connection settings, as in version 0.4.0.
    First,
    /// Ampora also adds its reader to the files.
    Second,
}

impl ReaderRules {
    /// The rules of new revisions.
    pub const LATEST: Self = Self::Second;
}

impl RevisionSpecRef {
    /// Returns the rules by which the files of the revision are made.
    pub fn rules(&self) -> FileRules {
        let base = self.recipe.iter().map(|recipe| recipe.base.rules);
        base.chain(self.parts().iter().map(|part| part.source.rules)).max().unwrap_or_default()
    }

    /// Returns `true` if both revisions give agents the same files, apart from the values of secrets.
    pub fn has_inputs_of(&self, other: &Self) -> bool {
        let inputs = |source: &LayerSource| (source.template, source.hash, source.rules);
        let mut pairs = self.parts().iter().zip(other.parts());
        inputs(&self.base()) == inputs(&other.base())
            && self.parts().len() == other.parts().len()
            && pairs.all(|(a, b)| {
                (inputs(&a.source), &a.selector, a.overrides) == (inputs(&b.source), &b.selector, b.overrides)
            })
    }
}
