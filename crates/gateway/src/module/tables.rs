//! Reads the gateway's tables from its documents, and reports their warnings.

use std::sync::Arc;

use catena_app::{
    auth::AuthSettings,
    module::{Context, DocumentResult, Reader},
};

use crate::{
    LiveFeatureSettings, NAME, obstacles::Obstacles, routing::document::cross_checks,
    settings::NACOS,
};

const OPEN_CONFIGURATION: &str = "the clients that this route refuses can still replace it, through \
    /v1/config: start the gateways with --auth, or add routes with `status: 403` for \
    /v1/config/{*rest} and, if it is served, /nacos/{*rest}";

/// Reads the tables, with the warnings that are the same in every process.
#[inline]
pub(super) fn read(documents: &Reader<'_>) -> DocumentResult<LiveFeatureSettings> {
    let tables: LiveFeatureSettings = documents.get(NAME)?;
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

/// Like [`read`], with the warnings that depend on this process.
pub(super) fn table_reader(
    context: &Context<'_>,
    obstacles: Arc<Obstacles>,
) -> impl Fn(&Reader<'_>) -> DocumentResult<LiveFeatureSettings> + use<> {
    let mut open_paths = Vec::new();
    let authenticator = context.app().authenticator();
    if authenticator.is_none() {
        open_paths.push("/v1/config/default/gateway/routes.yaml");
        open_paths.extend(
            context
                .settings
                .get(&NACOS)
                .then_some("/nacos/v1/cs/configs"),
        );
    }

    move |documents| {
        let tables = read(documents)?;
        for (key, problem) in obstacles.find(&tables) {
            documents.advise(&key, problem);
        }
        for index in open_paths
            .iter()
            .filter_map(|path| tables.routes.fails_to_restrict(path))
        {
            documents.advise(&format!("{NAME}.routes.{index}.path"), OPEN_CONFIGURATION);
        }

        let compare =
            |auth: Option<&AuthSettings>| Some(cross_checks::about_access_rules(&tables, auth?));
        let about_access = authenticator
            .as_ref()
            .and_then(|it| it.with_settings(compare));
        for (key, warning) in about_access.unwrap_or_default() {
            documents.advise(&format!("{NAME}.{key}"), warning);
        }
        Ok(tables)
    }
}
