//! Changes and shows the parts of a group.

use ampora_api_types::endpoint::Precondition;
use ampora_api_types::groups::{Group, Part, PutGroup};
use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;

use crate::client::args::{VersionName, parse_version_name};
use crate::client::error::ClientError;
use crate::client::text::escape;
use crate::client::times::parse_seconds;

/// The options of `groups put` that change parts.
#[derive(Debug, Default, clap::Args)]
pub(super) struct PartArgs {
    /// Add a configuration as a part, or replace the part of that name; may be repeated. With `+override`, its values
    /// replace earlier ones. With a selector, only the matching members get it
    #[arg(long, value_name = "NAME[@V][+override][:SELECTOR]", value_parser = parse_part)]
    part: Vec<Part>,
    /// Make the parts of this command temporary, such as for 30m; they come and go by slow start
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_seconds, requires = "part")]
    seconds: Option<u64>,
    /// The names of the parts to remove, also temporary ones.
    #[arg(skip)]
    pub(super) unset: Vec<String>,
}

fn parse_part(text: &str) -> Result<Part, String> {
    let (version, selector) =
        text.split_once(':').map_or((text, None), |(version, selector)| (version, Some(selector.to_owned())));
    let overriding = version.strip_suffix("+override");
    if overriding.is_none() && selector.as_ref().is_some_and(|selector| selector.ends_with("+override")) {
        return Err("+override goes before the selector: NAME+override:SELECTOR".to_owned());
    }
    let VersionName { name, version } = parse_version_name(overriding.unwrap_or(version))?;
    Ok(Part { name, version, selector, r#override: overriding.is_some(), until: None })
}

/// Returns the time `seconds` from now in RFC 3339, for the `until` of a temporary part.
pub(in crate::client) fn timestamp_after(seconds: u64) -> String {
    rfc3339(SystemClock.wall_time() + seconds.saturating_mul(1000))
}

/// Merges `added` into `parts`. An added part replaces the permanent parts of the same name in place, or is appended. A
/// temporary part instead replaces only a temporary part with the same name and selector.
pub(in crate::client) fn with_parts(parts: Vec<Part>, mut added: Vec<Part>) -> Vec<Part> {
    let replaces = |new: &Part, old: &Part| {
        let is_temporary = new.until.is_some();
        new.name == old.name && is_temporary == old.until.is_some() && (!is_temporary || new.selector == old.selector)
    };
    let all = added.clone();
    let mut merged = Vec::new();
    for old in parts {
        if all.iter().any(|new| replaces(new, &old)) {
            merged.extend(added.extract_if(.., |new| replaces(new, &old)));
        } else {
            merged.push(old);
        }
    }
    merged.extend(added);
    merged
}

impl PartArgs {
    pub(super) fn is_empty(&self) -> bool {
        self.part.is_empty() && self.unset.is_empty()
    }

    /// Applies the options to the parts of `group`, and stores the resulting list in `body`. Returns the resource
    /// version that the request must require, as
    /// [`VariableArgs::merge_into`](super::variables::VariableArgs::merge_into) does.
    pub(super) fn merge_into(
        &self,
        body: &mut PutGroup,
        group: Option<&Group>,
    ) -> Result<Option<Precondition>, ClientError> {
        if self.is_empty() {
            return Ok(None);
        }
        let mut parts = group.map(|group| group.parts.clone()).unwrap_or_default();
        if let Some(unknown) = self.unset.iter().find(|name| parts.iter().all(|part| part.name != **name)) {
            return Err(ClientError::Usage(format!("the group has no part {unknown}")));
        }
        parts.retain(|part| !self.unset.contains(&part.name));
        let until = self.seconds.map(timestamp_after);
        let added = self.part.iter().map(|part| Part { until: until.clone(), ..part.clone() });
        body.parts = Some(with_parts(parts, added.collect()));
        Ok(Some(group.map_or(Precondition::Absent, |group| Precondition::At(group.resource_version))))
    }
}

/// Returns one line of the detail view for each part.
pub(super) fn lines(group: &Group) -> impl Iterator<Item = (&'static str, String)> {
    group.parts.iter().map(|Part { name, version, selector, r#override, until }| {
        let pieces = [
            version.map(|number| format!("@{number}")),
            r#override.then(|| " with override".to_owned()),
            selector.as_ref().map(|selector| format!(" for {selector}")),
            until.as_ref().map(|until| format!(" until {until}")),
        ];
        ("part", escape(&pieces.into_iter().flatten().fold(name.clone(), |text, piece| text + &piece)).into_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(texts: &[&str]) -> Vec<Part> {
        let part = |text: &&str| Part {
            until: text.starts_with('~').then(|| "soon".to_owned()),
            ..parse_part(text.trim_start_matches('~')).unwrap()
        };
        texts.iter().map(part).collect()
    }

    #[test]
    fn a_selector_may_contain_the_separators() {
        let expected = Part {
            name: "a.b".into(),
            version: Some(3),
            selector: Some("url=x:1@2+override".into()),
            r#override: true,
            until: None,
        };
        assert_eq!(parse_part("a.b@3+override:url=x:1@2+override"), Ok(expected));
        assert!(parse_part("a+other").unwrap_err().starts_with("a name has"));
        assert!(parse_part("a:app=web+override").unwrap_err().starts_with("+override goes before the selector"));
    }

    #[test]
    fn a_part_keeps_its_place_and_temporary_ones_are_told_apart_by_selector() {
        let stored = parts(&["a@1:x=1", "b@1", "a@1:x=2", "~a@1:host=1"]);
        assert_eq!(with_parts(stored.clone(), parts(&["c", "a"])), parts(&["a", "b@1", "~a@1:host=1", "c"]));
        let with_temporary = with_parts(stored, parts(&["~a:host=1", "~a:host=2"]));
        assert_eq!(with_temporary, parts(&["a@1:x=1", "b@1", "a@1:x=2", "~a:host=1", "~a:host=2"]));
    }
}
