//! [`Cluster`]: the checked input of all manifests.

use std::collections::BTreeMap;

use catena_app::module::{Module, Placement};
use catena_config::Format;
use catena_scaler::{Policies, Policy};
use serde::Deserialize;

use super::{
    options::{Options, ValueError, dns_label},
    settings::OwnSettings,
};
use crate::{
    decide::{machine::SERVICES, process::placement},
    model::binary::Binary,
};

const REQUIRED_SERVICES: [&str; 3] = ["collector", "backup", "scaler"];

pub(super) struct Cluster<'a> {
    pub(super) options: &'a Options,
    pub(super) binary: &'a Binary,
    pub(super) services: Vec<&'static dyn Module>,
    pub(super) settings: OwnSettings,
    pub(super) policies: Policies,
    /// The text of the policies, which the scaler's pods publish when they start.
    pub(super) scaling_document: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ClusterError {
    #[error("unknown service {name:?}: expected {}", known.join(", "))]
    UnknownService {
        name: String,
        known: Vec<&'static str>,
    },
    #[error("the settings have a table for {0}, which does not run: add it to --services")]
    UnusedSettings(&'static str),
    #[error("{0}.database: a pod would lose a SQLite file, so use a database server")]
    FileWithoutVolume(&'static str),
    #[error(transparent)]
    Document(#[from] catena_config::Error),
    #[error("{0}")]
    InvalidPolicy(String),
    #[error("{0}")]
    InvalidName(String, #[source] ValueError),
    #[error("{name} is registered as {registered}: use that name")]
    NotRegisteredName {
        name: &'static str,
        registered: &'static str,
    },
    #[error("{0} cannot be scaled: each instance has a volume")]
    HasVolume(&'static str),
    #[error("{registered} has a policy: add {name} to --services")]
    NotSelected {
        name: &'static str,
        registered: &'static str,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    scaler: Table,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    policies: BTreeMap<String, Policy>,
}

impl<'a> Cluster<'a> {
    /// A cluster without scaling policies.
    pub(super) fn new(
        options: &'a Options,
        binary: &'a Binary,
        settings: OwnSettings,
    ) -> Result<Self, ClusterError> {
        let catalog = &binary.catalog;
        let known = catalog
            .select(|module| module.is_local() || REQUIRED_SERVICES.contains(&module.name()));
        let known: Vec<&str> = known.iter().map(|module| module.name()).collect();

        let selected = match settings.text(SERVICES) {
            Some(text) => catena_text::list(&text).map(str::to_owned).collect(),
            None => options.services.clone(),
        };
        let mut names = REQUIRED_SERVICES.map(str::to_owned).to_vec();
        if settings.database.is_some() {
            names.extend(
                catalog
                    .chain()
                    .iter()
                    .map(|module| module.name().to_owned()),
            );
        }
        for name in selected {
            if !known.contains(&name.as_str()) {
                return Err(ClusterError::UnknownService { name, known });
            }
            names.push(name);
        }

        for module in catalog.modules {
            let name = module.name();
            if settings.has_table(name) && !names.iter().any(|selected| selected == name) {
                return Err(ClusterError::UnusedSettings(name));
            }

            let database = settings
                .values
                .get(&format!("{name}.database"))
                .and_then(toml::Value::as_str);
            let is_file = database.is_some_and(|url| url.is_empty() || url.contains("sqlite:"));
            if is_file && placement(*module) != Some(Placement::Volume) {
                return Err(ClusterError::FileWithoutVolume(name));
            }
        }

        Ok(Self {
            options,
            settings,
            binary,
            services: catalog.named(&names),
            policies: Policies::default(),
            scaling_document: "scaler: {policies: {}}\n".to_owned(),
        })
    }

    pub(super) fn set_scaling_document(&mut self, text: &str) -> Result<(), ClusterError> {
        let text = text.replace("\r\n", "\n");
        let document: Document = Format::Yaml.read("the document", text.as_bytes())?;
        let policies =
            Policies::new(document.scaler.policies).map_err(ClusterError::InvalidPolicy)?;
        for policy in &policies.0 {
            self.check_can_scale(&policy.service)?;
        }

        self.policies = policies;
        self.scaling_document = text;
        Ok(())
    }

    fn check_can_scale(&self, service: &str) -> Result<(), ClusterError> {
        dns_label(service).map_err(|error| ClusterError::InvalidName(service.to_owned(), error))?;

        let catalog = &self.binary.catalog;
        let built_in = catalog
            .select(|module| module.name() == service || module.registered_name() == service);
        // Users deploy their own services.
        let Some(&module) = built_in.first() else {
            return Ok(());
        };

        let name = module.name();
        let registered = module.registered_name();
        if registered != service {
            return Err(ClusterError::NotRegisteredName { name, registered });
        }
        if placement(module) == Some(Placement::Volume) || name == "backup" {
            return Err(ClusterError::HasVolume(registered));
        }
        if !self.services.iter().any(|selected| selected.name() == name) {
            return Err(ClusterError::NotSelected { name, registered });
        }
        Ok(())
    }
}
