//! The description that an agent reports, packed into two strings.
//!
//! Every node keeps all descriptions in memory, and agents of one kind differ only in a few values. The *shape* of a
//! description has its type, its version and the keys of its labels, and such agents share it. The other string has the
//! name and the values. A description is stored as its [`DescriptionFields`].

use std::borrow::Cow;
use std::fmt;
use std::iter::from_fn;
use std::sync::Arc;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::AgentKind;

/// The reported description, as selectors match it and the API shows it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Description {
    /// The type, the version, and the key of each label, as [`Texts`]. The flag that is stored with the type is
    /// `truncated`, and the flag of each key is `scalar`. A pointer to a `str` would leave no room for the last fields.
    pub(crate) shape: Arc<String>,
    /// The name, and the value of each label, as [`Texts`]. A value that equals the name is stored as an empty text
    /// with its flag set.
    values: Box<str>,
    /// This and the next fields follow from the texts. Every scan of the fleet needs them, and then reads neither string.
    pub(super) has_name: bool,
    pub(super) kind: AgentKind,
    pub(super) is_bridge: bool,
}

// With its reference counts, a description fills an allocation of 48 bytes. The allocator's next size is 64.
const _: () = assert!(size_of::<Description>() <= 32);

/// The content of a [`Description`], in the stored order.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct DescriptionFields<'a> {
    /// See [`Description::name`].
    #[serde(borrow)]
    pub name: Cow<'a, str>,
    /// See [`Description::agent_type`].
    #[serde(borrow)]
    pub agent_type: Cow<'a, str>,
    /// See [`Description::agent_version`].
    #[serde(borrow)]
    pub agent_version: Cow<'a, str>,
    /// See [`Description::labels`].
    #[serde(borrow)]
    pub labels: Vec<LabelFields<'a>>,
    /// See [`Description::is_truncated`].
    pub truncated: bool,
}

/// A [`Label`] that may own its texts.
#[derive(Clone, Debug, Deserialize)]
pub struct LabelFields<'a> {
    /// See [`Label::key`].
    #[serde(borrow)]
    pub key: Cow<'a, str>,
    /// See [`Label::value`].
    #[serde(borrow)]
    pub value: Cow<'a, str>,
    /// See [`Label::scalar`].
    pub scalar: bool,
}

impl<'a> LabelFields<'a> {
    /// Creates a label that keeps only the key of an attribute.
    pub fn cut(key: Cow<'a, str>) -> Self {
        Self { key, value: "".into(), scalar: false }
    }

    pub(super) fn as_label(&self) -> Label<'_> {
        Label { key: &self.key, value: &self.value, scalar: self.scalar }
    }
}

/// A reported attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Label<'a> {
    /// The attribute's key.
    pub key: &'a str,
    /// The value as text; arrays and maps are JSON.
    pub value: &'a str,
    /// Whether selectors can match this label. Arrays and maps are only displayed.
    pub scalar: bool,
}

impl Label<'_> {
    /// Returns `true` if the value was *cut*: dropped because the agent's record would have been too large.
    ///
    /// A cut label is non-scalar and empty. Other non-scalar values are JSON, which is never empty.
    pub fn is_cut(&self) -> bool {
        !self.scalar && self.value.is_empty()
    }
}

impl DescriptionFields<'_> {
    /// Returns the description. Equal fields give equal strings, so descriptions are compared without unpacking them.
    pub fn pack(&self) -> Description {
        let keys = self.labels.iter().map(|label| FlaggedText { text: &label.key, flag: label.scalar });
        let values = self.labels.iter().map(|label| {
            let is_name = label.value == self.name;
            FlaggedText { text: if is_name { "" } else { &label.value }, flag: is_name }
        });
        let name = FlaggedText { text: &self.name, flag: false };
        let agent_type = FlaggedText { text: &self.agent_type, flag: self.truncated };
        let agent_version = FlaggedText { text: &self.agent_version, flag: false };
        Description {
            shape: join([agent_type, agent_version].into_iter().chain(keys)).into(),
            values: join([name].into_iter().chain(values)).into(),
            has_name: !self.name.is_empty(),
            kind: self.kind(),
            is_bridge: self.is_bridge(),
        }
    }
}

impl Description {
    /// Returns `host.name`, or else `service.instance.id`, or else the uid.
    pub fn name(&self) -> &str {
        Texts(&self.values).next().unwrap_or_default().text
    }

    /// Returns `service.name`.
    pub fn agent_type(&self) -> &str {
        Texts(&self.shape).next().unwrap_or_default().text
    }

    /// Returns `service.version`.
    pub fn agent_version(&self) -> &str {
        Texts(&self.shape).nth(1).unwrap_or_default().text
    }

    /// Returns whether attributes were *cut*: their values were dropped because the record would have been too large.
    /// The labels still have the keys of the first few of them.
    pub fn is_truncated(&self) -> bool {
        Texts(&self.shape).next().unwrap_or_default().flag
    }

    /// Iterates over the identifying and non-identifying attributes, merged and sorted by key. Identifying ones take
    /// precedence.
    pub fn labels(&self) -> impl Iterator<Item = Label<'_>> + Clone {
        let mut keys = Texts(&self.shape).skip(2);
        let mut values = Texts(&self.values);
        let name = values.next().unwrap_or_default().text;
        from_fn(move || {
            let FlaggedText { text: key, flag: scalar } = keys.next()?;
            let FlaggedText { text: value, flag: is_name } = values.next()?;
            Some(Label { key, value: if is_name { name } else { value }, scalar })
        })
    }

    /// Returns the label with this key.
    pub fn label(&self, key: &str) -> Option<Label<'_>> {
        // Many keys are missing in most agents. Searching the shared shape first avoids reading the agent's own string
        // of values.
        self.labels().nth(Texts(&self.shape).skip(2).position(|own| own.text == key)?)
    }

    /// The labels whose values were not removed to save space.
    pub fn intact_labels(&self) -> impl Iterator<Item = Label<'_>> {
        self.labels().filter(|label| !label.is_cut())
    }

    /// The keys of attributes that were cut. The list is incomplete if many were cut.
    pub fn cut_keys(&self) -> impl Iterator<Item = &str> {
        self.labels().filter(Label::is_cut).map(|label| label.key)
    }

    /// Returns the size of the texts.
    pub fn bytes(&self) -> usize {
        self.shape.len() + self.values.len()
    }

    /// Returns the fields, from which a changed description can be packed.
    pub fn unpack(&self) -> DescriptionFields<'_> {
        let labels = self.labels().map(|label| LabelFields {
            key: label.key.into(),
            value: label.value.into(),
            scalar: label.scalar,
        });
        DescriptionFields {
            name: self.name().into(),
            agent_type: self.agent_type().into(),
            agent_version: self.agent_version().into(),
            labels: labels.collect(),
            truncated: self.is_truncated(),
        }
    }
}

impl Default for Description {
    fn default() -> Self {
        DescriptionFields::default().pack()
    }
}

impl fmt::Debug for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpack().fmt(f)
    }
}

impl Serialize for Description {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = BorrowedFields {
            name: self.name(),
            agent_type: self.agent_type(),
            agent_version: self.agent_version(),
            labels: LabelList(self),
            truncated: self.is_truncated(),
        };
        fields.serialize(serializer)
    }
}

/// Has the encoding of [`DescriptionFields`], without copying the texts.
#[derive(Serialize)]
struct BorrowedFields<'a> {
    name: &'a str,
    agent_type: &'a str,
    agent_version: &'a str,
    labels: LabelList<'a>,
    truncated: bool,
}

struct LabelList<'a>(&'a Description);

impl Serialize for LabelList<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(Texts(&self.0.shape).skip(2).count()))?;
        self.0.labels().try_for_each(|label| list.serialize_element(&label))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Description {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        DescriptionFields::deserialize(deserializer).map(|fields| fields.pack())
    }
}

/// The bits of a number that one character of a header holds. With [`MORE`], the character is still ASCII.
const DIGIT_BITS: usize = 6;
/// The bit of a character that says that the header continues.
const MORE: u8 = 1 << DIGIT_BITS;

/// One of the [`Texts`]. The meaning of the flag depends on the position of the text.
#[derive(Clone, Copy, Default)]
struct FlaggedText<'a> {
    text: &'a str,
    flag: bool,
}

/// A series of texts with a flag each. Each text follows a header: the number `2 * length + flag` as a varint of ASCII
/// characters, lowest digit first.
#[derive(Clone)]
struct Texts<'a>(&'a str);

fn join<'a>(texts: impl Iterator<Item = FlaggedText<'a>> + Clone) -> String {
    let mut joined = String::with_capacity(texts.clone().map(|flagged| flagged.text.len() + 2).sum());
    for FlaggedText { text, flag } in texts {
        let mut header = 2 * text.len() + usize::from(flag);
        while header >= MORE.into() {
            joined.push((header.to_le_bytes()[0] % MORE + MORE).into());
            header >>= DIGIT_BITS;
        }
        joined.push(header.to_le_bytes()[0].into());
        joined.push_str(text);
    }
    joined
}

impl<'a> Iterator for Texts<'a> {
    type Item = FlaggedText<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let mut header = 0;
        for (at, digit) in self.0.bytes().enumerate() {
            header |= usize::from(digit % MORE) << (DIGIT_BITS * at);
            if digit < MORE {
                let (text, rest) = self.0.get(at + 1..)?.split_at_checked(header / 2)?;
                self.0 = rest;
                return Some(FlaggedText { text, flag: header % 2 == 1 });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text() -> impl Strategy<Value = String> {
        prop_oneof!["[ab]?", ".{0,70}", (2_040..2_056_usize).prop_map(|bytes| "@".repeat(bytes))]
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn packing_keeps_every_field(
            (name, agent_type, agent_version, truncated) in (text(), text(), text(), any::<bool>()),
            labels in prop::collection::vec((text(), text(), any::<bool>()), 0..6),
        ) {
            let labels = labels.iter().map(|(key, value, scalar)| {
                LabelFields { key: key.into(), value: value.into(), scalar: *scalar }
            });
            let fields = DescriptionFields {
                name: name.into(),
                agent_type: agent_type.into(),
                agent_version: agent_version.into(),
                labels: labels.collect(),
                truncated,
            };
            let description = fields.pack();
            prop_assert_eq!(format!("{:?}", description.unpack()), format!("{fields:?}"));
            for key in ["a", "b", ""] {
                prop_assert_eq!(description.label(key), description.labels().find(|label| label.key == key));
            }
        }
    }
}
