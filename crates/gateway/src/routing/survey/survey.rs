//! [`Survey`]: the settings of the gateways, with what is known about their upstreams.

use std::{collections::HashMap, sync::Arc};

use catena_app::auth::{AccessRules, AuthSettings};
use catena_client::Kv;
use catena_config::{AppName, ConfigCenter};
use catena_registry::Registry;

use super::Setup;
use crate::{
    LiveFeatureSettings, NAME,
    policies::PolicyTable,
    routing::{
        decision::{Decider, GatewayFacts},
        document::cross_checks,
        holes::find_holes,
    },
};

/// One version of the gateways' settings.
pub struct Survey {
    pub(super) tables: LiveFeatureSettings,
    pub(super) setup: Setup,
    pub(super) decider: Decider,
    pub(super) policies: PolicyTable,
    pub(super) registry: Registry,
    /// What gateways report about their folders, by the places of the routes. `None` until a gateway
    /// has reported.
    pub(super) folder_problems: Option<HashMap<String, String>>,
}

impl Survey {
    /// `registry` is that of the gateways' namespace.
    pub fn new(tables: LiveFeatureSettings, setup: Setup, registry: Registry) -> Self {
        Self {
            decider: Decider::new(&tables.routes, &tables.web.sites, &setup.folders),
            policies: PolicyTable::new(&tables.policies),
            tables,
            setup,
            registry,
            folder_problems: None,
        }
    }

    /// Sets the keys of the settings that running gateways cannot carry out, each with the cause.
    pub fn set_failing_settings(&mut self, failing: Vec<(String, String)>) {
        let of_folders = failing.into_iter().filter_map(|(key, cause)| {
            let place = key.strip_prefix("gateway.")?.strip_suffix(".folder")?;
            Some((place.to_owned(), cause))
        });
        self.folder_problems = Some(of_folders.collect());
    }

    /// For a system without a collector: reads what the gateways have found when they loaded their
    /// documents.
    pub async fn read_failing_settings(&mut self, kv: Arc<dyn Kv>, namespace: &str) {
        let Ok(application) = AppName::new(namespace, NAME) else {
            return;
        };
        let listeners = ConfigCenter::new(kv)
            .listeners(&application)
            .await
            .unwrap_or_default();
        if listeners.is_empty() {
            return;
        }

        let states = listeners.values().flat_map(|documents| documents.values());
        let warnings = states.flat_map(|state| state.error.split("warning: "));
        let failing = warnings.filter_map(|warning| {
            let (key, cause) = warning.split_once(": ")?;
            let cause = cause.trim_end_matches([';', ' ', '\n']);
            Some((
                key.to_owned(),
                format!("{cause}, when a gateway loaded the route"),
            ))
        });
        self.set_failing_settings(failing.collect());
    }

    /// The settings that have a hole, or probably do not do what their author has meant, each with its key.
    pub fn warnings(&self) -> Vec<String> {
        let none = AccessRules::new();
        let access = self
            .setup
            .auth
            .as_ref()
            .map_or(&none, AuthSettings::access_rules);
        let warnings = [
            find_holes(&self.tables, access).describe(),
            cross_checks::advice(&self.tables),
            cross_checks::about_access_rules(&self.tables, access),
            access.list().advice(),
        ];
        let warnings = warnings.iter().flatten();
        warnings
            .map(|(key, text)| format!("{key}: {text}"))
            .collect()
    }

    /// Whether the gateways are assumed to check tokens.
    pub fn has_authentication(&self) -> bool {
        self.setup.auth.is_some()
    }

    pub(super) fn gateway(&self) -> GatewayFacts<'_> {
        GatewayFacts {
            served: &self.setup.served,
            has_authentication: self.has_authentication(),
            auth: self.setup.auth.as_ref(),
        }
    }
}
