//! [`Documents`]: how a built-in service reads its configuration documents.
//!
//! ```text
//! defaults, file  <  documents  <  CATENA_… variables  <  flags
//! ```
//!
//! A service follows the documents of the application with its name, and those of `_shared`. They
//! can set `log-level`, and in the service's table its live settings and its
//! [`tables`](Module::tables). Any other key in that table makes the document invalid. Other
//! top-level keys can belong to other programs or to placeholders, so they give a warning only if
//! they look like a misplaced setting. The same parser checks a document before it is published.

use std::sync::Arc;

use catena_auth::{AuthSettings, Identity};
use catena_client::Kv;
use catena_config::{ConfigCenter, ConfigOptions, Parser, Reader, Result, center::VerifiedAuthor};
use catena_middleware::serve::{PeerName, PeerUri};
use http::Extensions;
use serde_json::{Map, Value, json};
use tracing::Level;

use super::{
    Key, Module, ModuleSettings, Source, Values, nearest,
    review::Review,
    settings::{declare, has_documents, keys},
};
use crate::{
    App, Settings, UpstreamSettings,
    authentication::{MISPLACED, is_misplaced},
    settings::{
        keys::{LOG_LEVEL, TTL, is_process_setting},
        suggest,
    },
};

/// Top-level keys that make a document invalid, because a process needs them before it connects to
/// the store. Do not add keys: stored documents can have them for other programs.
const START_SETTINGS: [&str; 8] = [
    "services",
    "insecure",
    "registry",
    "endpoints",
    "namespace",
    "config-keys",
    "log-format",
    "member",
];

const NOT_LIVE: &str =
    "cannot be set in a document: use a flag, an environment variable or the settings file";

/// The settings of a service, with its documents applied.
pub struct Documents<T> {
    /// All settings of the service.
    pub settings: ModuleSettings,
    /// The values of [`Module::tables`].
    pub tables: T,
    /// The log level that the service requests.
    pub log_level: Level,
}

impl<T: 'static> Documents<T> {
    /// The layers below and above the documents, and the parser for the result; `None` if the
    /// service follows no documents. `read_tables` reads the values of [`Module::tables`].
    pub fn source(
        module: &'static dyn Module,
        values: &Values,
        read_tables: impl Fn(&Reader<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Option<(ConfigOptions, Parser<Self>)> {
        let start_settings = ModuleSettings::of(module, values);
        let parser: Parser<Self> = Arc::new(move |reader| {
            let root: Map<String, Value> = reader.get("")?;
            let is_set = |name: &&str| root.get(*name).is_some_and(|value| !value.is_null());
            if let Some(name) = START_SETTINGS.into_iter().find(is_set) {
                return Err(reader.invalid(name, NOT_LIVE));
            }

            warn_about_misplaced_keys(module, reader);
            warn_about_shared_upstreams(reader, &root);

            let level = root.get(LOG_LEVEL.name).unwrap_or(&Value::Null);
            let level = parse(reader, LOG_LEVEL.name, &LOG_LEVEL, level)?;
            Ok(Self {
                settings: read_table(module, reader, &root, start_settings.clone())?,
                tables: read_tables(reader)
                    .map_err(|error| error.with_place(|key| place_of(module, key)))?,
                log_level: level.parse().unwrap_or(Level::INFO),
            })
        });
        has_documents(module).then(|| (layers(module, values), parser))
    }
}

/// The values of a service's live settings that are known without the store.
fn layers(module: &dyn Module, values: &Values) -> ConfigOptions {
    let table = module.name();
    let mut options = ConfigOptions {
        defaults: json!({ table: {} }),
        // The TTL is read when the instance registers.
        restart: vec![format!("{table}.{}", TTL.key.name)],
        ..ConfigOptions::default()
    };

    for setting in values.iter().filter(|setting| setting.key.is_live) {
        let text = setting.text.clone();
        match setting.name.split_once('.') {
            None => options.defaults[&setting.name] = text.clone().into(),
            Some((own, name)) if own == table => options.defaults[own][name] = text.clone().into(),
            Some(_) => continue,
        }
        match setting.source {
            Source::Flag => options.flags.push((setting.name.clone(), text)),
            Source::Variable => options.environment.push((setting.name.clone(), text)),
            Source::File | Source::Default => {}
        }
    }
    options
}

/// Applies the service's table to its settings.
fn read_table(
    module: &dyn Module,
    reader: &Reader<'_>,
    root: &Map<String, Value>,
    mut settings: ModuleSettings,
) -> Result<ModuleSettings> {
    let table = module.name();
    let Some(Value::Object(entries)) = root.get(table) else {
        let expected = "expected a table of settings: indent them below this key, or remove it";
        return Err(reader.invalid(table, expected));
    };

    let keys = keys(module);
    for (name, value) in entries {
        let path = format!("{table}.{name}");
        match keys.iter().find(|key| key.name == name) {
            Some(key) if key.is_live => {
                let text = parse(reader, &path, key, value)?;
                settings.0.insert(key.name, text);
            }
            Some(_) if value.is_null() => {}
            Some(_) => return Err(reader.invalid(&path, NOT_LIVE)),
            None if module.tables().contains(&name.as_str()) => {}
            None => {
                let suggestion = match place_of(module, name) {
                    Some(place) => format!("; did you mean {place}?"),
                    None => suggest(name, live_names(module)),
                };
                return Err(reader.invalid(&path, format!("unknown key{suggestion}")));
            }
        }
    }
    Ok(settings)
}

/// A misplaced key, and the place where it belongs.
fn place_of(module: &dyn Module, key: &str) -> Option<String> {
    if key == LOG_LEVEL.name || key == module.name() {
        return Some(format!("{key} at the top of the document"));
    }
    if live_names(module).contains(&key) {
        return Some(format!("{key} directly below {}", module.name()));
    }
    let (place, _) = module
        .key_places()
        .iter()
        .find(|(_, keys)| keys.contains(&key))?;
    Some(format!("{key} {place}"))
}

/// Checks a value with the parser of its flag.
fn parse(reader: &Reader<'_>, path: &str, key: &Key, value: &Value) -> Result<String> {
    let text = match value {
        Value::String(text) => catena_text::trim(text).to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => {
            let expected = (key.parse)("").err();
            let expected = expected.unwrap_or_else(|| "expected a single value".to_owned());
            return Err(reader.invalid(path, expected));
        }
    };
    (key.parse)(&text).map_err(|expected| reader.invalid(path, expected))
}

/// The keys that documents can set in the service's table.
fn live_names(module: &dyn Module) -> Vec<&'static str> {
    let live = keys(module).into_iter().filter(|key| key.is_live);
    let tables = module.tables().iter().copied();
    live.map(|key| key.name).chain(tables).collect()
}

fn warn_about_misplaced_keys(module: &dyn Module, reader: &Reader<'_>) {
    let table = module.name();
    for key in reader.own_keys() {
        let first = key.split('.').next().unwrap_or_default();
        let advice = if key == table || key == LOG_LEVEL.name {
            continue;
        } else if first != key && first.eq_ignore_ascii_case(table) {
            format!("write the key {table}, and indent the rest below it")
        } else if let Some(near) = nearest(&key, [table, LOG_LEVEL.name]) {
            format!("did you mean {near}?")
        } else if let Some(near) = nearest(&key, live_names(module)) {
            format!("write it as {near} below the key {table}")
        } else if first == "log" {
            format!("the level is set with {}", LOG_LEVEL.name)
        } else if is_process_setting(&key) {
            format!("it {NOT_LIVE}")
        } else {
            continue;
        };
        reader.warn(&key, format!("has no effect here: {advice}"));
    }
}

/// Checks the top-level table `upstreams`, which all programs follow. It gives only warnings,
/// because stored documents can have this key for other programs.
fn warn_about_shared_upstreams(reader: &Reader<'_>, root: &Map<String, Value>) {
    for (key, value) in root {
        if key != "upstreams" && value.is_object() && nearest(key, ["upstreams"]).is_some() {
            reader.warn(key, "has no effect: did you mean upstreams?");
        }
    }
    match reader.get::<Option<UpstreamSettings>>("upstreams") {
        Ok(settings) => {
            for (path, warning) in settings.iter().flat_map(UpstreamSettings::warnings) {
                reader.warn(&format!("upstreams.{path}"), warning);
            }
        }
        Err(error) => reader.warn("upstreams", format!("cannot be used: {error}")),
    }
}

/// A configuration centre that refuses the documents that built-in services would reject or misread,
/// and changes that the mirror of regions would undo. With `app`, it looks up the names in documents.
pub fn config_center(
    kv: Arc<dyn Kv>,
    modules: &[&'static dyn Module],
    app: Option<&App>,
) -> ConfigCenter {
    let mut center = ConfigCenter::new(kv.clone())
        .with_reviewer(Arc::new(Review::new(kv, modules, app)))
        .with_read_only_check(|kv, namespace| {
            Box::pin(super::global_store::why_read_only(kv, namespace))
        });

    for module in modules.iter().copied() {
        let mut values = Values::default();
        Settings::new(module.name()).declare_process(&mut values);
        declare(module, &mut values);

        let check_tables = move |reader: &Reader<'_>| module.check_tables(reader);
        if let Some((layers, parser)) = Documents::source(module, &values, check_tables) {
            let parser: Parser<()> = Arc::new(move |reader| {
                // Until an optional service has documents of its own, a key of `_shared` such as
                // `region` belongs to other programs, unless it has a table of the service.
                let has_table = |table: &&str| {
                    let path = format!("{}.{table}", module.name());
                    reader.get::<Value>(&path).is_ok_and(|it| !it.is_null())
                };
                let is_used =
                    !reader.own_keys().is_empty() || module.tables().iter().any(has_table);
                match module.is_local() || is_used {
                    true => parser(reader).map(drop),
                    false => Ok(()),
                }
            });
            center = center.with_parser(module.name(), layers.defaults, parser);
        }
    }
    center = center.with_parser("auth", json!({}), Arc::new(check_authentication));
    match modules.iter().find_map(|module| module.invariant()) {
        Some(invariant) => center.with_invariant(invariant),
        None => center,
    }
}

/// Checks the documents that `--auth store` follows.
fn check_authentication(reader: &Reader<'_>) -> Result<()> {
    for key in reader.own_keys().iter().filter(|key| is_misplaced(key)) {
        reader.warn(key, MISPLACED);
    }
    let settings: Option<AuthSettings> = reader.get("auth")?;
    for (path, warning) in settings.iter().flat_map(AuthSettings::warnings) {
        reader.warn(&format!("auth.{path}"), warning);
    }
    if let Some(settings) = &settings {
        for (key, advice) in settings.access_rules().list().advice() {
            reader.advise(&key, advice);
        }
    }
    Ok(())
}

/// The sender of a request, for the history of a document: its token, or else its client certificate.
pub fn verified_author(request: &Extensions) -> Option<VerifiedAuthor> {
    if let Some(identity) = request.get::<Identity>() {
        return Some(VerifiedAuthor::Account(identity.user_id().to_owned()));
    }
    let uri = request.get().map(|PeerUri(uri)| uri);
    let name = uri.or_else(|| request.get().map(|PeerName(name)| name))?;
    Some(VerifiedAuthor::Certificate(name.to_string()))
}
