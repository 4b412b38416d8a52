//! [`OwnSettings`]: the file of `--settings`, and how its parts reach the pods.
//!
//! Settings can contain passwords, so each service gets its own as `catena.toml` in a Secret. Members take flags.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use catena_app::module::{Module, toml_text};
use serde::Deserialize;
use serde_json::{Value, json};

use super::workload::{DATA_DIR, Workload, secret_source};
use crate::{
    decide::{
        machine::{SERVICES, with_pool_size},
        process::server_settings,
    },
    model::{
        binary::Catalog,
        description::{from_toml, server_url},
        layout::{Files, SETTINGS_FILE},
        settings::Settings,
    },
};

const MEMBER: &str = "member";

/// The manifests decide these, and the probes and the other pods depend on them.
const FIXED: [&str; 10] = [
    "registry",
    "endpoints",
    "cacert",
    "cert",
    "key",
    "enable-store-auth",
    "secrets-id",
    "tls-cert",
    "tls-key",
    "tls-client-ca",
];
const FIXED_OF_SERVICES: [&str; 3] = ["listen", "advertise", "id"];
const FIXED_OF_MEMBERS: [&str; 13] = [
    "root-password-file",
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "auto-tls",
    "name",
    "data-dir",
    "auto-heal",
    "auto-heal-marker",
    "stateful-set",
    "force-new-cluster",
    "discovery-srv",
];

/// The settings with paths that a pod writes to.
const WRITTEN: [&str; 8] = [
    "state-dir",
    "cache-file",
    "backup.dir",
    "collector.database",
    "gateway.access-log",
    "member.audit-log-dir",
    "member.log-outputs",
    "member.wal-dir",
];
const STREAMS: [&str; 5] = ["default", "stdout", "stderr", "/dev/stdout", "/dev/stderr"];

#[derive(Default)]
pub(super) struct OwnSettings {
    pub(super) values: Settings,
    /// The URL for the order chain.
    pub(super) database: Option<String>,
    pub(super) offers_all_services: bool,
    /// The files that relative paths in the settings refer to.
    pub(super) files: Files,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    #[serde(default)]
    settings: Settings,
    database: Option<String>,
    hide_unused_services: Option<bool>,
}

impl OwnSettings {
    pub(super) fn parse(text: &str, files: Files) -> Result<Self> {
        let file: File = from_toml(text)?;

        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_unusable = |name: &&String| *name == SETTINGS_FILE || !name.chars().all(is_allowed);
        if let Some(name) = files.keys().find(is_unusable) {
            bail!(
                "the file {name:?} needs another name, of ASCII letters, digits, `-`, `_` and `.`"
            );
        }

        let settings = Self {
            values: file.settings,
            database: file.database.as_deref().map(server_url).transpose()?,
            offers_all_services: file.hide_unused_services == Some(false),
            files,
        };
        settings.check()?;
        Ok(settings)
    }

    /// Refuses what works on a machine, but not in a pod.
    fn check(&self) -> Result<()> {
        if let Some((name, _)) = self.values.iter().find(|(name, _)| is_fixed(name)) {
            bail!("the manifests decide {name}: remove it");
        }

        for name in WRITTEN {
            for text in catena_text::list(&self.text(name).unwrap_or_default()) {
                let path = Path::new(text.trim_start_matches("sqlite:"));
                // `--state-dir` moves the relative paths of services.
                let is_moved =
                    path.is_relative() && table_of(name) != MEMBER && name != "state-dir";
                ensure!(
                    is_moved || path.starts_with(DATA_DIR) || STREAMS.contains(&text),
                    "{name} must be a path in the pod's volume, {DATA_DIR}"
                );
            }
        }

        for name in ["queue.url", "order.shards"] {
            ensure!(
                !self.text(name).is_some_and(|urls| urls.contains("sqlite:")),
                "{name}: a pod would lose a SQLite file, so use a database server"
            );
        }

        ensure!(
            self.has_auth() || self.is_on("insecure"),
            "without auth, the services need insecure = true"
        );
        ensure!(
            !self.has("member.auto-compaction-mode")
                || self.has("member.auto-compaction-retention"),
            "member.auto-compaction-mode needs member.auto-compaction-retention"
        );
        Ok(())
    }

    /// The settings that let the data outgrow its volume. Kubernetes cannot change a StatefulSet's sizes.
    pub(super) fn beyond_volumes(&self) -> impl Iterator<Item = &'static str> {
        // A defragmentation needs 2.2 times the quota, of 8 GiB. A collector has 1 GiB.
        let limits = [
            ("member.quota-backend-bytes", 3500 << 20),
            ("collector.size-mib", 900),
        ];
        limits.into_iter().filter_map(|(name, limit)| {
            (self.text(name)?.parse::<u64>().ok()? > limit).then_some(name)
        })
    }

    /// The files that a text names, and those that they name in turn, as `auth.yaml` does its keys.
    fn files_named_in(&self, mut text: String) -> Files {
        let mut named = Files::new();
        while let Some((name, content)) = self
            .files
            .iter()
            .find(|(name, _)| text.contains(*name) && !named.contains_key(*name))
        {
            text += content;
            named.insert(name.clone(), content.clone());
        }
        named
    }

    /// The value of a setting of any type, unless it is empty.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        let text = toml_text(self.values.get(name)?).ok()?;
        (!text.is_empty()).then_some(text)
    }

    /// Whether a setting is given, even as the empty text.
    pub(super) fn has(&self, name: &str) -> bool {
        self.values.get(name).is_some()
    }

    /// Whether the services require tokens.
    pub(super) fn has_auth(&self) -> bool {
        !self.has("auth") || self.text("auth").is_some()
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.text(name)
            .is_some_and(|text| catena_text::boolean(&text).unwrap_or(false))
    }

    pub(super) fn has_table(&self, table: &str) -> bool {
        self.values.iter().any(|(name, _)| table_of(name) == table)
    }

    /// The table of a service, and the settings that belong to no service.
    pub(super) fn of_service(&self, module: &dyn Module, catalog: &Catalog) -> Settings {
        let mut settings = Settings::default();
        if let Some(url) = &self.database {
            for name in server_settings(module) {
                settings.set(&name, with_pool_size(url));
            }
        }

        let is_service = |table: &str| catalog.modules.iter().any(|other| other.name() == table);
        let mut settings = settings.with(&self.values);
        settings.retain(|name, _| match table_of(name) {
            MEMBER => false,
            "" if name == "nacos" => module.is_entry_point(),
            "" => name != SERVICES,
            table => table == module.name() || !is_service(table),
        });
        settings
    }

    fn of_members(&self) -> Settings {
        let mut settings = self.values.clone();
        settings.retain(|name, _| {
            table_of(name) == MEMBER || ["log-level", "log-format"].contains(&name)
        });
        settings
    }

    pub(super) fn apply_to_members(&self, workload: &mut Workload) {
        let settings = self.of_members();
        for (name, _) in settings.iter() {
            workload.unset(name);
            if let Some(text) = self.text(name) {
                // Kubernetes expands `$(NAME)` in arguments.
                workload.set(name, &text.replace('$', "$$"));
            }
        }

        let files = self.files_named_in(settings.to_toml(""));
        if !files.is_empty() {
            mount(workload, files);
        }
    }

    pub(super) fn apply_to_service(&self, workload: &mut Workload, settings: Settings) {
        if settings == Settings::default() {
            return;
        }

        // Relative paths of written files, such as an access log, need a writable place.
        workload.set("state-dir", DATA_DIR);
        if workload.storage.is_none() {
            workload.add_scratch_volume();
        }

        // Flags and variables would override the file.
        for (name, _) in settings.iter() {
            workload.unset(name);
        }
        workload.args.push(SETTINGS_FILE.to_owned());

        let mut files = self.files_named_in(settings.to_toml(""));
        files.insert(
            SETTINGS_FILE.to_owned(),
            settings.without_empty().to_toml(""),
        );
        mount(workload, files);
    }
}

/// The Secret with the files of a workload, if it has any.
pub(super) fn secret(workload: &Workload, namespace: &str) -> Option<Value> {
    (!workload.files.is_empty()).then(|| {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": secret_name(workload), "namespace": namespace},
            "stringData": workload.files,
        })
    })
}

pub(super) fn secret_name(workload: &Workload) -> String {
    format!("{}-settings", workload.name)
}

fn mount(workload: &mut Workload, files: Files) {
    workload.mount("settings", secret_source(&secret_name(workload)));
    workload.restart_on_change("settings", &json!(files).to_string());
    workload.files = files;
    workload.working_dir = Some("/etc/catena/settings");
}

/// Empty for a setting at the top of the file.
fn table_of(name: &str) -> &str {
    name.split_once('.').map_or("", |(table, _)| table)
}

fn is_fixed(name: &str) -> bool {
    match name.split_once('.') {
        None => FIXED.contains(&name),
        Some(("labels", _)) => false,
        Some((MEMBER, key)) => {
            FIXED_OF_MEMBERS.contains(&key.trim_start_matches("peer-"))
                || key.starts_with("peer-cert-allowed")
                || key.ends_with("-urls")
                || key.starts_with("initial-cluster")
        }
        Some((_, key)) => FIXED_OF_SERVICES.contains(&key),
    }
}
