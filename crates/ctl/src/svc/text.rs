//! Instances as text.

use anyhow::{Result, bail};
use catena_app::module::built_in;
use catena_registry::{Finishing, Instance, Status};

/// What callers see of an instance.
pub(super) fn state(instance: &Instance) -> String {
    if let Some(open) = Finishing::of(instance) {
        return format!("{}, {open}", status_word(instance.status));
    }
    let enabled = if instance.enabled { "" } else { ", disabled" };
    format!(
        "{}, weight {}{enabled}",
        status_word(instance.status),
        instance.weight
    )
}

const STATUSES: [(&str, Status); 4] = [
    ("starting", Status::Starting),
    ("up", Status::Up),
    ("draining", Status::Draining),
    ("down", Status::Down),
];

fn status_word(status: Status) -> &'static str {
    let found = STATUSES.iter().find(|(_, known)| *known == status);
    found.map_or("", |(word, _)| word)
}

pub(super) fn status_of(word: &str) -> Result<Status> {
    let found = STATUSES.iter().find(|(known, _)| *known == word);
    found.map_or_else(
        || bail!("unknown status {word:?}"),
        |(_, status)| Ok(*status),
    )
}

/// The columns of the table of instances. The weight is part of the state.
pub(super) const COLUMNS: [&str; 6] = ["ID", "ENDPOINTS", "STATE", "VERSION", "ZONE", "LABELS"];

/// The number of columns that are always shown.
pub(super) const BASIC_COLUMNS: usize = 3;

pub(super) fn has_attributes(instance: &Instance) -> bool {
    !instance.version.is_empty() || instance.zone.is_some() || labels(instance).next().is_some()
}

/// The labels that users have set.
fn labels(instance: &Instance) -> impl Iterator<Item = (&String, &String)> {
    let labels = instance.metadata.iter();
    labels
        .filter(|(name, _)| *name != built_in::LABEL && !Finishing::LABELS.contains(&name.as_str()))
}

pub(super) fn row(instance: &Instance) -> [String; COLUMNS.len()] {
    let endpoints: Vec<String> = instance.endpoints.iter().map(ToString::to_string).collect();
    let labels: Vec<String> = labels(instance)
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    [
        instance.id.as_str(),
        &endpoints.join(","),
        &state(instance),
        &instance.version,
        instance.zone.as_deref().unwrap_or_default(),
        &labels.join(","),
    ]
    .map(cell)
}

/// Stored text with its control characters escaped, or `-` if it is empty.
pub(super) fn cell(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\'' | '\\' => c.to_string(),
        _ => c.escape_debug().to_string(),
    };
    match text {
        "" => "-".to_owned(),
        _ => text.chars().map(escape).collect(),
    }
}
