//! Removes the taps and counters that Ampora has added to an agent's files.

use ampora_flow::{TAPS_PATH, VOLUME_PATH};

use super::setting::SettingValue;
use crate::components::ComponentKind;

/// Removes every component and pipeline with the prefix of an exporter that sends to Ampora, and rejoins cut pipelines.
pub(super) fn remove(root: &mut SettingValue) {
    let Some(prefix) = prefix(root) else { return };
    let is_generated = |id: &str| id.split_once('/').is_some_and(|(_, name)| name.starts_with(&prefix));
    for kind in ComponentKind::ALL {
        root.map_at_mut(&[kind.section()]).into_iter().for_each(|section| section.retain(|id, _| !is_generated(id)));
    }
    let Some(pipelines) = root.map_at_mut(&["service", "pipelines"]) else { return };
    let added: Vec<_> = pipelines.extract_if(.., |id, _| is_generated(id)).map(|(_, pipeline)| pipeline).collect();
    for pipeline in pipelines.values_mut() {
        let head = added.iter().find(|head| items(head, "exporters") == items(pipeline, "receivers"));
        let mut lists = ["receivers", "processors", "exporters"].map(|list| (list, items(pipeline, list)));
        if let Some(head) = head {
            lists[0].1 = items(head, "receivers");
            lists[1].1.splice(..0, items(head, "processors"));
        }
        let Some(entries) = pipeline.as_map_mut() else { continue };
        for (list, mut ids) in lists.into_iter().filter(|(_, ids)| !ids.is_empty()) {
            ids.retain(|id| !id.text().is_some_and(is_generated));
            entries.insert(list.to_owned(), SettingValue::List(ids));
        }
    }
}

fn prefix(root: &SettingValue) -> Option<String> {
    let SettingValue::Map(exporters) = root.get(&["exporters"])? else { return None };
    let sends_to_ampora = |settings: &SettingValue| {
        let keys = ["traces_endpoint", "metrics_endpoint", "logs_endpoint"].into_iter();
        let mut urls = keys.filter_map(|key| settings.get(&[key])?.text());
        urls.any(|url| url.ends_with(TAPS_PATH) || url.ends_with(VOLUME_PATH))
    };
    let names =
        exporters.iter().filter(|(_, exporter)| sends_to_ampora(exporter)).filter_map(|(id, _)| id.split_once('/'));
    names
        .filter_map(|(_, name)| name.split_inclusive('-').next())
        .find(|prefix| prefix.starts_with("ampora"))
        .map(str::to_owned)
}

fn items(pipeline: &SettingValue, list: &str) -> Vec<SettingValue> {
    if let Some(SettingValue::List(items)) = pipeline.get(&[list]) { items.clone() } else { Vec::new() }
}
