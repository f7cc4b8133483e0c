//! Configuration keys, and the macro that declares a section together with its keys.

use std::fmt;

use super::{Config, raw::RawValue};

/// Declares a section: its struct, its `Default`, and `keys()`. Each entry has this form:
///
/// ```text
/// /// The description, which documents both the field and the key.
/// field as key_name: Type = default => syntax;
/// ```
///
/// Without `as`, the key has the name of the field. Without `= default`, the default is that of the type. `syntax` is
/// a [`Syntax`](super::syntax::Syntax), or the keys within the field, such as those of a nested section.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        $section:ident {
            $($(#[doc = $doc:literal])+ $field:ident $(as $name:ident)?: $type:ty $(= $default:expr)? => $syntax:expr;)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $section {
            $($(#[doc = $doc])+ pub $field: $type,)+
        }

        impl Default for $section {
            fn default() -> Self {
                Self { $($field: section!(@first $($default,)? <$type>::default()),)+ }
            }
        }

        impl $section {
            /// Returns the keys of this section. Each name starts with a dot.
            pub(in crate::config) fn keys() -> Vec<$crate::config::key::Key<Self>> {
                let mut keys = Vec::new();
                $(keys.extend($crate::config::key::field::<Self, $type>(
                    concat!(".", section!(@first $(stringify!($name),)? stringify!($field))),
                    concat!($($doc),+),
                    $syntax,
                    |section| &section.$field,
                    |section| &mut section.$field,
                ));)+
                keys
            }
        }
    };
    (@first $first:expr $(, $other:expr)?) => { $first };
}
pub(super) use section;

/// A key's value in a printable form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DisplayValue {
    Unset,
    /// A number, in the unit that the key's name ends with.
    Number(u64),
    Flag(bool),
    Text(String),
    List(Vec<String>),
    /// A secret that is set; its text is not available here.
    Redacted,
}

/// One key of the configuration.
pub type ConfigKey = Key<Config>;

/// Parses a value and stores it in a `T`.
type Setter<T> = Box<dyn Fn(&mut T, &RawValue) -> Result<(), String> + Send + Sync>;

/// Returns the printable form of a value in a `T`.
pub(super) type Getter<T> = Box<dyn Fn(&T) -> DisplayValue + Send + Sync>;

/// A key that sets a `T` or a part of it.
pub struct Key<T> {
    /// The dotted name in `snake_case`, such as `node.drain_seconds`. The unit, if any, comes last. For any `T` but
    /// [`Config`], this is only the end of the name.
    pub name: String,
    /// The accepted type and range, for the documentation.
    pub(super) accepts: String,
    /// The behavior while the key is unset, for the documentation.
    pub(super) if_unset: &'static str,
    /// The description, for the documentation. It is `None` for a key that names the file of a secret.
    pub(super) description: Option<&'static str>,
    pub(super) set: Setter<T>,
    pub(super) get: Getter<T>,
}

impl<T> Key<T> {
    /// Returns the value of this key in `config`, with secrets redacted.
    pub fn display(&self, config: &T) -> DisplayValue {
        (self.get)(config)
    }
}

impl<T> fmt::Debug for Key<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Turns the keys of a field into keys of the struct that has the field. Their names get the prefix `name`.
/// `description` applies to the key that sets the field itself.
pub(super) fn field<S: 'static, T: 'static>(
    name: &str,
    description: &'static str,
    keys: impl Into<Vec<Key<T>>>,
    field: fn(&S) -> &T,
    field_mut: fn(&mut S) -> &mut T,
) -> Vec<Key<S>> {
    let lift = |key: Key<T>| Key {
        name: format!("{name}{}", key.name),
        accepts: key.accepts,
        if_unset: key.if_unset,
        description: if key.name.is_empty() { Some(description.trim()) } else { key.description },
        set: Box::new(move |parent, raw| (key.set)(field_mut(parent), raw)),
        get: Box::new(move |parent| (key.get)(field(parent))),
    };
    keys.into().into_iter().map(lift).collect()
}
