//! The kinds of values that keys accept. Each constructor states a type and its limits once, for the parser, the error
//! messages, the printed configuration and the documentation.

use std::{net::SocketAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

use strum::VariantArray;

use super::{
    Secret,
    key::{DisplayValue, Getter, Key},
    raw::{RawValue, Value},
};

/// Parses a value. The error is a message without the name of the key.
type Parser<T> = Box<dyn Fn(&RawValue) -> Result<T, String> + Send + Sync>;

/// How a value of type `T` is parsed, printed and documented.
pub(super) struct Syntax<T> {
    accepts: String,
    if_unset: &'static str,
    parse: Parser<T>,
    display: Getter<T>,
}

impl<T: 'static> Syntax<T> {
    /// Creates a syntax. `accepts` describes the type and its range in the documentation.
    pub(super) fn new(
        accepts: impl Into<String>,
        parse: impl Fn(&RawValue) -> Result<T, String> + Send + Sync + 'static,
        display: impl Fn(&T) -> DisplayValue + Send + Sync + 'static,
    ) -> Self {
        let parse = Box::new(parse);
        let display = Box::new(display);
        Self { accepts: accepts.into(), if_unset: "none", parse, display }
    }

    /// Allows the key to stay unset.
    pub(super) fn optional(self) -> Syntax<Option<T>> {
        let Self { accepts, if_unset, parse, display } = self;
        Syntax {
            accepts,
            if_unset,
            parse: Box::new(move |raw| parse(raw).map(Some)),
            display: Box::new(move |value| value.as_ref().map_or(DisplayValue::Unset, &display)),
        }
    }

    /// Allows the key to stay unset, and documents what applies then.
    pub(super) fn or(self, if_unset: &'static str) -> Syntax<Option<T>> {
        Self { if_unset, ..self }.optional()
    }

    /// Replaces the documented type and range.
    pub(super) fn documented_as(self, accepts: impl Into<String>) -> Self {
        Self { accepts: accepts.into(), ..self }
    }

    /// Rejects the values for which `check` returns an error message.
    pub(super) fn checked(self, check: impl Fn(&T) -> Result<(), String> + Send + Sync + 'static) -> Self {
        let parse = self.parse;
        Self { parse: Box::new(move |raw| parse(raw).and_then(|value| check(&value).map(|()| value))), ..self }
    }
}

/// Returns the one key that sets the whole value.
impl<T: 'static> From<Syntax<T>> for Vec<Key<T>> {
    fn from(Syntax { accepts, if_unset, parse, display }: Syntax<T>) -> Self {
        let set = Box::new(move |value: &mut T, raw: &RawValue| parse(raw).map(|parsed| *value = parsed));
        vec![Key { name: String::new(), accepts, if_unset, description: None, set, get: display }]
    }
}

/// A whole number within `range`. `unit` is for the documentation.
pub(super) fn integer<T>(unit: &str, range: RangeInclusive<T>) -> Syntax<T>
where
    T: Copy + Into<u64> + TryFrom<u64, Error: ToString> + 'static,
{
    let range = (*range.start()).into()..=(*range.end()).into();
    Syntax::new(
        describe_range(unit, &range),
        move |raw| T::try_from(raw.integer(&range)?).map_err(|error| error.to_string()),
        |number| DisplayValue::Number((*number).into()),
    )
}

/// A duration in whole seconds.
pub(super) fn seconds(range: RangeInclusive<u64>) -> Syntax<Duration> {
    Syntax::new(
        describe_range("seconds", &range),
        move |raw| raw.integer(&range).map(Duration::from_secs),
        |duration| DisplayValue::Number(duration.as_secs()),
    )
}

/// A duration in whole milliseconds.
pub(super) fn milliseconds(range: RangeInclusive<u64>) -> Syntax<Duration> {
    Syntax::new(
        describe_range("milliseconds", &range),
        move |raw| raw.integer(&range).map(Duration::from_millis),
        |duration| DisplayValue::Number(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
    )
}

fn describe_range(unit: &str, range: &RangeInclusive<u64>) -> String {
    match (range.start(), *range.end()) {
        (low, u64::MAX) => format!("{unit}, ≥ {low}"),
        (low, high) => format!("{unit}, {low} to {high}"),
    }
}

/// `true` or `false`.
pub(super) fn flag() -> Syntax<bool> {
    let parse = |raw: &RawValue| {
        let text = raw.text()?;
        text.parse().map_err(|_| format!("expected true or false, found `{text}`"))
    };
    Syntax::new("`true`, `false`", parse, |flag| DisplayValue::Flag(*flag))
}

/// The name of a variant of `T`.
pub(super) fn choice<T: VariantArray + Copy + Into<&'static str>>() -> Syntax<T> {
    let names: Vec<&str> = T::VARIANTS.iter().map(|variant| (*variant).into()).collect();
    let accepts = format!("`{}`", names.join("`, `"));
    let parse = move |raw: &RawValue| {
        let text = raw.text()?;
        let variant = T::VARIANTS.iter().copied().find(|variant| (*variant).into() == text);
        variant.ok_or_else(|| format!("expected one of {}, found `{text}`", names.join(", ")))
    };
    Syntax::new(accepts, parse, |variant| DisplayValue::Text((*variant).into().to_owned()))
}

/// A value that `parse` reads and that is printed as text.
pub(super) fn parsed<T: ToString + 'static>(accepts: &str, parse: fn(&RawValue) -> Result<T, String>) -> Syntax<T> {
    Syntax::new(accepts, parse, |value| DisplayValue::Text(value.to_string()))
}

/// Any text.
pub(super) fn text() -> Syntax<String> {
    parsed("text", |raw| raw.text().map(str::to_owned))
}

/// An IP address and a port.
pub(super) fn address() -> Syntax<SocketAddr> {
    parsed("address", RawValue::socket_address)
}

/// A host name or an IP address, and a port.
pub(super) fn host_and_port() -> Syntax<String> {
    parsed("host:port", RawValue::host_and_port)
}

/// A path in the file system. A relative path starts from the directory of its source.
pub(super) fn path() -> Syntax<PathBuf> {
    Syntax::new("path", RawValue::path, |path| DisplayValue::Text(path.display().to_string()))
}

/// A list of at most `items_max` values, each of which `parse_item` reads. `items` names them in the plural.
pub(super) fn list<T: ToString + 'static>(
    items: &'static str,
    items_max: usize,
    parse_item: fn(&RawValue) -> Result<T, String>,
) -> Syntax<Vec<T>> {
    let parse = move |raw: &RawValue| {
        let texts = raw.list();
        if texts.len() > items_max {
            return Err(format!("expected at most {items_max} {items}"));
        }
        let to_raw = |text| RawValue { value: Value::Text(text), base_dir: raw.base_dir.clone() };
        texts.into_iter().map(|text| parse_item(&to_raw(text))).collect()
    };
    Syntax::new(format!("list of {items}"), parse, |list: &Vec<T>| match list.as_slice() {
        [] => DisplayValue::Unset,
        list => DisplayValue::List(list.iter().map(T::to_string).collect()),
    })
}

/// The two keys of an optional secret: one takes the secret, and one that ends in `_file` takes the file that holds it.
///
/// The error messages of `check` must not contain the secret.
pub(super) fn secret(accepts: &str, check: fn(&str) -> Result<(), String>) -> Vec<Key<Option<Secret<String>>>> {
    let key = |suffix: &str, syntax: Syntax<Secret<String>>| {
        let keys: Vec<_> = syntax.checked(move |secret| check(secret.expose())).optional().into();
        let suffix = suffix.to_owned();
        keys.into_iter().map(move |key| Key { name: suffix.clone(), ..key })
    };
    // Only the key that was used is printed. A configuration that sets both could not be loaded again.
    let inline = Syntax::new(format!("{accepts}, secret"), RawValue::secret, |secret| match secret.file() {
        Some(_) => DisplayValue::Unset,
        None => DisplayValue::Redacted,
    });
    let by_file = Syntax::new("path", RawValue::secret_file, |secret| match secret.file() {
        Some(path) => DisplayValue::Text(path.display().to_string()),
        None => DisplayValue::Unset,
    });
    let no_suffix = "";
    key(no_suffix, inline).chain(key("_file", by_file)).collect()
}
