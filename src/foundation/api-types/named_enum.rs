//! Enums whose variants are names in JSON.

/// Declares an enum from a list of `Variant = "name"`.
///
/// The enum also gets the variant `Other`, which keeps a name that this version does not know. A node never sends it,
/// and a handler rejects it in a request. The OpenAPI document lists only the known names.
macro_rules! named_enum {
    ($(#[doc = $about:literal])+ $name:ident { $($(#[doc = $doc:literal])* $variant:ident = $text:literal,)+ }) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[doc = $doc])* $variant,)+
            /// A name that this version does not know.
            Other(Box<str>),
        }

        impl $name {
            /// The known variants, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the name in the API.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Other(name) => name,
                }
            }

            /// Returns the comment on the variant, which may be empty.
            pub fn description(&self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),*).trim_ascii(),)+
                    Self::Other(_) => "",
                }
            }
        }

        impl From<&str> for $name {
            fn from(name: &str) -> Self {
                match name {
                    $($text => Self::$variant,)+
                    _ => Self::Other(name.into()),
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer).map(|name| name.as_str().into())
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

use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};

/// Returns the schema of a text that is one of `names`.
pub(crate) fn schema(description: &str, names: &[&str]) -> RefOr<Schema> {
    let text = ObjectBuilder::new().schema_type(Type::String).description(Some(description.trim()));
    text.enum_values(Some(names.iter().copied())).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use utoipa::PartialSchema;

    use crate::tokens::Role;

    #[test]
    fn an_unknown_name_is_kept_but_not_documented() {
        let roles: Vec<Role> = serde_json::from_value(json!(["admin", "auditor"])).unwrap();
        assert_eq!(roles, [Role::Admin, Role::Other("auditor".into())]);
        assert_eq!(json!(roles), json!(["admin", "auditor"]));
        assert_eq!(json!(Role::schema())["enum"], json!(["viewer", "operator", "admin"]));
    }
}
