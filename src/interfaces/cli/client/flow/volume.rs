//! `ampora flow --by`: shows records and bytes by service or destination.

use ampora_api_types::volume::{Volume, VolumeRow};

use super::numbers::{bytes, rate, share};
use crate::client::cells::{cell, joined, optional};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

pub(super) const VIEW: Renderers<Volume> = Renderers {
    text,
    names: |volume| volume.items.iter().map(|row| cell(row.service.as_ref().unwrap_or(&row.destination))).collect(),
};

fn text(volume: &Volume, options: &RenderOptions) -> String {
    let size = |row: &VolumeRow| {
        optional(row.bytes_per_second.map(|rate| format!("{}{}/s", if row.rough { "about " } else { "" }, bytes(rate))))
    };
    let mut table = Table::new(&volume.items, options);
    if volume.items.iter().any(|row| row.service.is_some()) {
        table = table.column("SERVICE", |row| optional(row.service.as_ref()));
    }
    let table = table
        .column("DESTINATION", |row| &row.destination)
        .column("SIGNAL", |row| &row.signal)
        .column("RECORDS", |row| rate(row.records_per_second))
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
