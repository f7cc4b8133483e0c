//! `ampora flow --by`: shows records and bytes by service, namespace, workload or destination.

use ampora_api_types::volume::{Volume, VolumeRow};

use super::numbers::{bytes, rate, share};
use crate::client::cells::{cell, joined, optional};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

pub(super) const VIEW: Renderers<Volume> = Renderers { text, names: |volume| volume.items.iter().map(name).collect() };

fn name(row: &VolumeRow) -> String {
    let names: Vec<_> = [&row.service, &row.namespace, &row.workload].into_iter().flatten().collect();
    if names.is_empty() { cell(&row.destination) } else { cell(joined(names, "/")) }
}

fn size(row: &VolumeRow) -> String {
    match row.bytes_per_second.map(bytes) {
        None => "not measured".to_owned(),
        Some(size) if row.rough => format!("about {size}/s"),
        Some(size) if row.incomplete => format!("at least {size}/s"),
        Some(size) => format!("{size}/s"),
    }
}

fn text(volume: &Volume, options: &RenderOptions) -> String {
    let mut table = Table::new(&volume.items, options);
    if volume.items.iter().any(|row| row.service.is_some()) {
        table = table.column("SERVICE", |row| optional(row.service.as_ref()));
    }
    if volume.items.iter().any(|row| row.namespace.is_some()) {
        table = table.column("NAMESPACE", |row| optional(row.namespace.as_ref()));
    }
    if volume.items.iter().any(|row| row.workload.is_some()) {
        table = table.column("WORKLOAD", |row| optional(row.workload.as_ref()));
    }
    let table = table
        .column("DESTINATION", |row| &row.destination)
        .column("SIGNAL", |row| &row.signal)
        .column("RECORDS", |row| {
            format!("{}{}", if row.incomplete { "at least " } else { "" }, rate(row.records_per_second))
        })
        .column("BYTES", size)
        .column("SHARE", |row| share(row.share))
        .wide("GROUPS", |row| joined(&row.groups, ", "));
    let mut lines = volume.notes.iter().map(|note| format!("note: {}\n", cell(note))).collect::<String>();
    if volume.omitted > 0 {
        lines += &format!("note: {} smaller rows are left out\n", volume.omitted);
    }
    format!(
        "{}{lines}Bytes are {}: counted records times their measured size.\n",
        table.render("there are no figures"),
        cell(&volume.measure)
    )
}
