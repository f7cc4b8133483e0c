//! Enums that have only the names that this version knows.

/// Declares a `Copy` enum of one byte from a list of `Variant = "name"`.
///
/// Unlike `named_enum!`, it adds no variant for unknown names, and fails to deserialize them. It suits requests, and
/// values that a node computes with or keeps for each agent. A response wraps it in [`OrOther`].
macro_rules! closed_enum {
    ($(#[doc = $about:literal])+ $name:ident { $($(#[doc = $doc:literal])* $variant:ident = $text:tt,)+ }) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $($(#[doc = $doc])* #[serde(rename = $text)] $variant,)+
        }

        impl $name {
            /// All variants, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the name in the API.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }

            /// Returns the variant that has this name in the API.
            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|variant| variant.as_str() == name)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                $crate::named_enum::schema(concat!($($about),+), &[$($text,)+])
            }
        }

        impl utoipa::ToSchema for $name {}
    };
}

use std::fmt;

use serde::{Deserialize, Serialize};

/// A value of a closed enum in a response, which may come from a newer node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum OrOther<T> {
    Known(T),
    /// A name that this version does not know.
    Other(Box<str>),
}

impl<T> From<T> for OrOther<T> {
    fn from(known: T) -> Self {
        Self::Known(known)
    }
}

impl<T: fmt::Display> fmt::Display for OrOther<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(known) => known.fmt(f),
            Self::Other(name) => f.pad(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::agents::AgentState;

    #[test]
    fn only_the_wrapper_accepts_an_unknown_name() {
        let names = json!(["stale", "asleep"]);
        let error = Vec::<AgentState>::deserialize(&names).unwrap_err().to_string();
        assert!(error.contains("asleep"), "{error}");
        let states = Vec::<OrOther<AgentState>>::deserialize(&names).unwrap();
        assert_eq!(states, [AgentState::Stale.into(), OrOther::Other("asleep".into())]);
        assert_eq!(json!(states), names);
    }
}
