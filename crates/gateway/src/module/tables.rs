//! Reads the gateway's tables from its documents, and reports their warnings.

use std::sync::Arc;

use catena_app::{
    auth::{AuthSettings, SettingsOfRoute},
    module::{Context, DocumentResult, Reader},
};

use crate::{LiveFeatureSettings, NAME, obstacles::Obstacles, routing::document::cross_checks};

/// Reads the tables, with the warnings that are the same in every process.
#[inline]
pub(super) fn read(documents: &Reader<'_>) -> DocumentResult<LiveFeatureSettings> {
    let mut tables: LiveFeatureSettings = documents.get(NAME)?;
    let of_groups = tables.join_groups().map_err(|conflict| {
        let place = |key: &str| {
            let document = documents.document_of(key).unwrap_or_default();
            format!("{} in {document}", key.trim_end_matches(".path"))
        };
        let (first, second) = (place(&conflict.first), place(&conflict.second));
        let message = format!("{second} is for the same requests as {first}: remove one of them");
        documents.invalid(&conflict.second, message)
    })?;
    for (path, warning) in of_groups {
        documents.warn(&format!("{NAME}.{path}"), warning);
    }

    for (table, warnings) in [
        ("routes", tables.routes.warnings()),
        ("upstreams", tables.upstreams.warnings()),
        ("policies", tables.policies.warnings()),
        ("web", tables.web.warnings()),
    ] {
        for (path, warning) in warnings {
            documents.warn(&format!("{NAME}.{table}.{path}"), warning);
        }
    }

    cross_checks::warn(documents)?;

    if documents.own_keys().iter().any(|key| key == "access") {
        let advice = "has no effect here: write it below the key auth, in the settings that \
            --auth names";
        documents.warn("access", advice);
    }
    Ok(tables)
}

/// Like [`read`], with the warnings that depend on this process, and the settings of `--auth store`.
pub(super) fn table_reader(
    context: &Context<'_>,
    obstacles: Arc<Obstacles>,
) -> impl Fn(&Reader<'_>) -> DocumentResult<(LiveFeatureSettings, Option<SettingsOfRoute>)> + use<>
{
    let authenticator = context.app().authenticator();
    move |documents| {
        let tables = read(documents)?;
        for (key, problem) in obstacles.find(&tables) {
            documents.advise(&key, problem);
        }

        let published: Option<AuthSettings> = documents.get_of_companion("auth")?;
        let compare = |current: Option<&AuthSettings>| {
            let rules = published.as_ref().or(current)?.access_rules();
            Some(cross_checks::about_access_rules(&tables, rules))
        };
        let about_access = authenticator
            .as_ref()
            .and_then(|it| it.with_settings(compare));
        for (key, warning) in about_access.unwrap_or_default() {
            documents.advise(&key, warning);
        }
        Ok((tables, published.map(|it| SettingsOfRoute(Arc::new(it)))))
    }
}
