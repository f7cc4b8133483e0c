//! Builds the values that expressions see, and measures them.

use std::sync::Arc;

use ampora_fleet::records::{Approval, Collector, Group, PlanPreset};
use cel::common::types::{
    CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelOptional, CelString,
};
use cel::common::value::Val;
use serde_json::{Value, json};

/// A value as the interpreter takes it.
pub(crate) type Data = Box<dyn Val>;

/// The number of bytes in a text that count like one value.
const BYTES_PER_UNIT: usize = 16;

/// Returns the variable `group`.
#[must_use]
pub fn group_value(group: &Group, collector: Option<&Arc<Collector>>) -> Value {
    let approval = match group.approval {
        Approval::None => "none",
        Approval::Destinations => "destinations",
        Approval::Always => "always",
    };
    let plan = match (&group.plan, group.plan_preset) {
        (Some(_), _) => "staged",
        (None, PlanPreset::SlowStart) => "slow-start",
        (None, PlanPreset::AllAtOnce) => "all-at-once",
    };
    let team = group.team.as_deref().unwrap_or_default();
    let collector_version = collector.map(|collector| collector.package.version().to_string()).unwrap_or_default();
    group_value_from_fields(&GroupFields {
        name: &group.name,
        team,
        selector: &group.selector.source,
        approval,
        plan,
        collector_name: collector.map_or("", |collector| collector.package.name()),
        collector_version: &collector_version,
    })
}

/// The fields of the variable `group`. A field without a value is empty.
#[derive(Debug, Default)]
pub struct GroupFields<'a> {
    pub name: &'a str,
    pub team: &'a str,
    pub selector: &'a str,
    pub approval: &'a str,
    pub plan: &'a str,
    pub collector_name: &'a str,
    pub collector_version: &'a str,
}

/// Returns the variable `group` from its fields.
#[must_use]
pub fn group_value_from_fields(fields: &GroupFields<'_>) -> Value {
    let GroupFields { name, team, selector, approval, plan, collector_name, collector_version } = *fields;
    let collector = json!({"name": collector_name, "version": collector_version});
    json!({"name": name, "team": team, "selector": selector, "approval": approval, "plan": plan, "collector": collector})
}

/// The fields of `change.destinations`.
#[derive(Debug, Default)]
pub struct ChangedDestinations<'a> {
    pub added: Vec<&'a str>,
    pub removed: Vec<&'a str>,
    /// The removed destinations that are known to get no data.
    pub idle: Vec<&'a str>,
}

/// Returns the variable `change`.
///
/// If `destinations` is `None`, an expression that reads `change.destinations` fails.
#[must_use]
pub fn change_value(agents: usize, destinations: Option<ChangedDestinations<'_>>) -> Value {
    let mut change = json!({"agents": agents});
    if let Some(ChangedDestinations { added, removed, idle }) = destinations {
        change["destinations"] = json!({"added": added, "removed": removed, "idle": idle});
    }
    change
}

/// Converts a value. Whole numbers become `int`, so that they can be used with the literals of an expression.
pub(crate) fn data(value: &Value) -> Data {
    match value {
        Value::Null => Box::new(CelNull),
        Value::Bool(flag) => Box::new(CelBool::from(*flag)),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => Box::new(CelInt::from(whole)),
            None => Box::new(CelDouble::from(number.as_f64().unwrap_or_default())),
        },
        Value::String(text) => Box::new(CelString::from(text.clone())),
        Value::Array(items) => list(items.iter().map(data).collect()),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| (CelMapKey::from(key.clone()), data(value)));
            Box::new(CelMap::from(fields.collect::<std::collections::HashMap<_, _>>()))
        }
    }
}

pub(crate) fn list(items: Vec<Data>) -> Data {
    Box::new(CelList::from(items))
}

/// Returns the size of a value in the units of a budget: one for each value in it, and more for long texts.
pub(crate) fn size(value: &dyn Val) -> usize {
    let content = if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        text.len() / BYTES_PER_UNIT
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        bytes.len() / BYTES_PER_UNIT
    } else if let Some(items) = value.downcast_ref::<CelList<'_>>() {
        items.inner().iter().map(|item| size(&**item)).sum()
    } else if let Some(fields) = value.downcast_ref::<CelMap<'_>>() {
        #[expect(clippy::disallowed_methods, reason = "a sum does not depend on the order")]
        fields.inner().iter().map(|(key, value)| size(key.inner()) + size(&**value)).sum()
    } else {
        value.downcast_ref::<CelOptional<'_>>().and_then(CelOptional::inner).map_or(0, size)
    };
    1 + content
}
