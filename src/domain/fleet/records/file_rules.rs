//! The rules by which files are merged and filled in, and how a [`Source`] stores them.
//!
//! Nodes make the files of a release themselves, so released rules never change. Better rules get the next number.
//! See `docs/adr/2026-12-29-rules-of-a-release.md`.

use std::sync::Arc;

use ampora_ids::ConfigHash;
use serde::{Deserialize, Serialize};

use super::{LabelUse, ReleaseRef, Source, UsedSecrets};

/// An edition of the rules for merging parts and filling in values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileRules {
    /// The rules of version 0.3.0. Files to which the rules make no difference have these too.
    #[default]
    First = 1,
    /// A part can order and remove components, and a value gets the type of its setting. They need feature level 2.
    Second = 2,
}

impl FileRules {
    /// The newest rules that this version knows.
    pub const LATEST: Self = Self::Second;

    /// Returns the rules with this number, if this version knows them.
    pub fn numbered(number: u8) -> Option<Self> {
        [Self::First, Self::Second].into_iter().find(|rules| *rules as u8 == number)
    }
}

impl ReleaseRef {
    /// Returns the rules by which the files of the release are made.
    pub fn rules(&self) -> FileRules {
        let base = self.recipe.iter().map(|recipe| recipe.base.rules);
        base.chain(self.parts().iter().map(|part| part.source.rules)).max().unwrap_or_default()
    }

    /// Returns `true` if both releases give agents the same files, apart from the values of secrets.
    pub fn has_inputs_of(&self, other: &Self) -> bool {
        let inputs = |source: &Source| (source.template, source.hash, source.rules);
        let mut pairs = self.parts().iter().zip(other.parts());
        inputs(&self.base()) == inputs(&other.base())
            && self.parts().len() == other.parts().len()
            && pairs.all(|(a, b)| {
                (inputs(&a.source), &a.selector, a.overrides) == (inputs(&b.source), &b.selector, b.overrides)
            })
    }
}

/// The bit in the number of the rules that stands for [`Source::counts_volume`].
const COUNTS_VOLUME: u8 = 64;

/// The bit that says that the key is the text of [`Source::collector`].
const HAS_COLLECTOR: u8 = 32;

/// The stored form of a [`Source`]. It has no flag that could announce a new field, so later rules are a further label
/// whose flag holds their number, plus [`COUNTS_VOLUME`] and [`HAS_COLLECTOR`]. An older program refuses that byte.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredSource {
    template: ConfigHash,
    hash: ConfigHash,
    labels: Vec<(Arc<str>, u8)>,
    secrets: UsedSecrets,
}

impl From<Source> for StoredSource {
    fn from(Source { template, hash, labels, secrets, rules, counts_volume, collector }: Source) -> Self {
        let labels = labels.into_iter().map(|label| (label.key, u8::from(label.has_default)));
        let number = rules as u8 | if counts_volume { COUNTS_VOLUME } else { 0 };
        let number = number | if collector.is_some() { HAS_COLLECTOR } else { 0 };
        let key = || collector.map(|it| String::from(Arc::unwrap_or_clone(it)).into()).unwrap_or_default();
        let rules = (number > 1).then(|| (key(), number));
        Self { template, hash, labels: labels.chain(rules).collect(), secrets }
    }
}

impl TryFrom<StoredSource> for Source {
    type Error = &'static str;

    fn try_from(StoredSource { template, hash, mut labels, secrets }: StoredSource) -> Result<Self, Self::Error> {
        let (key, number) = labels.pop_if(|(_, flag)| *flag > 1).unwrap_or_else(|| (Arc::default(), 1));
        let collector = (number & HAS_COLLECTOR != 0).then(|| key.to_string().try_into().map(Arc::new)).transpose()?;
        let rules = FileRules::numbered(number & !(COUNTS_VOLUME | HAS_COLLECTOR))
            .filter(|_| labels.iter().all(|(_, flag)| *flag <= 1));
        let labels = labels.into_iter().map(|(key, flag)| LabelUse { key, has_default: flag == 1 }).collect();
        let rules = rules.ok_or("a later version has written this record")?;
        Ok(Self { template, hash, labels, secrets, rules, counts_volume: number & COUNTS_VOLUME != 0, collector })
    }
}
