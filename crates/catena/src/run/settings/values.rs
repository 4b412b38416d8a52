//! Collects the settings of `catena run` from the file, the environment and the command line.

use std::{fs::DirBuilder, os::unix::fs::DirBuilderExt};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_app::{
    Settings,
    module::{self, Module, Source, Values},
};
use catena_ctl::AUTH_VARIABLE;
use catena_telemetry::log::LogConfig;

use super::{
    addresses,
    flags::{self, CONFIG_FILE, ENABLE_STORE_AUTH, REGISTRY, RunOptions, SERVICES, all_settings},
    state_dir,
};
use crate::{
    config::{self, FlagAssignment, syntax},
    modules,
    remote_store::{RemoteStore, TlsFiles},
    shutdown::SUPERVISED_ENV,
};

/// The table of the file with the settings of an embedded store member.
const MEMBER: &str = "member";

/// The valid settings of a process.
#[derive(Clone)]
pub(crate) struct RunSettings {
    /// The services to run, in the order of their start.
    pub(crate) services: Vec<&'static dyn Module>,
    pub(crate) store: StoreSettings,
    /// `--enable-store-auth`.
    pub(crate) enables_store_auth: bool,
    /// `--secrets-id`.
    pub(crate) secrets_id: Option<String>,
    pub(crate) app: Settings,
    pub(crate) values: Values,
    pub(crate) log: LogConfig,
}

impl RunSettings {
    /// Creates the directory of `--state-dir`, which only its owner can open, unless it exists.
    pub(crate) fn create_state_dir(&self) -> Result<()> {
        let dir = self.values.text(flags::STATE_DIR.name);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.with_context(|| format!("cannot create the directory {dir} of --state-dir"))
    }
}

/// The store that the services use.
#[derive(Clone, Debug)]
pub(crate) enum StoreSettings {
    /// A store member in this process.
    Embedded(Box<config::ServerSettings>),
    /// A store in other processes.
    Remote(RemoteStore),
}

/// The values of all settings, which can be invalid.
pub(crate) struct SettingValues {
    pub(super) values: Values,
    /// The flags of an embedded member. Of several values for a flag, the last one applies.
    pub(super) member: Vec<FlagAssignment>,
    /// The address of this machine in a cluster of several machines.
    pub(super) host: Option<String>,
}

impl SettingValues {
    /// Settings without flags for a member.
    pub(crate) fn new(values: Values) -> Self {
        Self {
            values,
            member: Vec::new(),
            host: None,
        }
    }

    /// Reads the locale, the file that the command line names, the variables and the flags, in this
    /// order.
    pub(crate) fn read(options: &RunOptions, variables: &[(String, String)]) -> Result<Self> {
        let mut this = Self::new(all_settings());
        super::apply_locale(&mut this.values, variables);

        let arguments = options.services_or_file.iter().map(String::as_str);
        let (files, mut names): (Vec<&str>, Vec<&str>) =
            arguments.partition(|name| name.to_ascii_lowercase().ends_with(".toml"));
        match files[..] {
            [] => {}
            [path] => this.read_file(path)?,
            _ => bail!("expected at most one settings file, found {}", files.len()),
        }

        this.values.read_variables(variables, |name| {
            [
                SUPERVISED_ENV,
                AUTH_VARIABLE,
                catena_backup::BUCKET_VARIABLE,
                catena_backup::IDENTITY_VARIABLE,
            ]
            .contains(&name)
        });

        for (name, text) in variables {
            // An embedded member refuses the configuration file instead of ignoring it.
            if let Some(flag) = config::flag_for_variable(name)
                && !catena_text::trim(text).is_empty()
                && (flag.name == CONFIG_FILE
                    || flags::member_flags().any(|known| known.name == flag.name))
            {
                this.set_member(flag.name, text, name)?;
            }
        }

        this.values.read_flags(&options.flags.0);
        for flag in flags::member_flags() {
            if let Ok(Some(text)) = options.flags.0.try_get_one::<String>(flag.name) {
                this.set_member(flag.name, text, &format!("--{}", flag.name))?;
            }
        }

        if !names.is_empty() {
            let flag = this
                .values
                .get(SERVICES.name)
                .filter(|setting| setting.source == Source::Flag);
            names.extend(flag.map(|setting| setting.text.as_str()));
            let names = names.join(",");
            this.values
                .set(SERVICES.name, &names, Source::Flag, "arguments");
        }

        this.derive_layouts();
        state_dir::apply(&mut this)?;
        if this.is_embedded() {
            addresses::derive(&mut this)?;
        }
        Ok(this)
    }

    /// Sets the default layouts for the namespace.
    pub(crate) fn derive_layouts(&mut self) {
        if self.values.text("namespace") != "default" {
            // The layouts of other frameworks have no namespaces.
            for module in modules::all() {
                self.values
                    .set_default(&format!("{}.layouts", module.name()), "native");
            }
        }
    }

    fn read_file(&mut self, path: &str) -> Result<()> {
        let hint = "`catena config explain` lists them";
        let member = self.values.read_file(path, MEMBER, hint);
        for (name, value) in member.map_err(anyhow::Error::msg)? {
            ensure!(
                flags::member_flags().any(|flag| flag.name == name),
                "{path}: unknown setting {name:?} in [{MEMBER}] (`catena server --help` lists them)"
            );
            let text = module::toml_text(&value);
            let text =
                text.map_err(|reason| anyhow!("{path}: invalid value for {name:?}: {reason}"))?;
            self.set_member(&name, &text, &format!("{path}: {MEMBER}.{name}"))?;
        }
        Ok(())
    }

    /// Sets a flag of the embedded member.
    pub(crate) fn set_member(&mut self, name: &str, text: &str, origin: &str) -> Result<()> {
        self.member.push(assignment(name, text, origin)?);
        Ok(())
    }

    /// The value of a member's flag, if it is set.
    pub(super) fn member_value(&self, name: &str) -> Option<&FlagAssignment> {
        self.member.iter().rfind(|given| given.flag.name == name)
    }

    pub(super) fn is_embedded(&self) -> bool {
        self.values.text(REGISTRY.name) == "embedded"
    }

    /// If no service is named, selects those of `catena up`.
    pub(crate) fn default_to_local_services(&mut self) {
        self.values.set_default(
            SERVICES.name,
            &modules::names(&modules::started(&self.values)),
        );
    }

    /// Checks the values.
    pub(crate) fn settings(&self) -> Result<RunSettings> {
        let mut app = flags::defaults()
            .with_values(&self.values)?
            .host(self.host.clone());
        let (store, log) = self.store()?;
        if let StoreSettings::Remote(store) = &store {
            app = app.endpoints(&store.endpoints);
        }

        module::Offer::of(&self.values)
            .check(modules::all())
            .map_err(anyhow::Error::msg)?;

        let services = self.services()?;
        for service in &services {
            module::check(*service, &self.values, &app).map_err(anyhow::Error::msg)?;
        }

        Ok(RunSettings {
            services,
            enables_store_auth: self.enables_store_auth(&store)?,
            secrets_id: self.secrets_id()?,
            store,
            app,
            values: self.values.clone(),
            log,
        })
    }

    fn secrets_id(&self) -> Result<Option<String>> {
        let id = self.values.text(flags::SECRETS_ID.name);
        if id.is_empty() {
            return Ok(None);
        }
        ensure!(
            self.is_embedded(),
            "--secrets-id needs --registry embedded; on another store, run `catena ctl auth replace-secrets --sessions`"
        );
        Ok(Some(id.to_owned()))
    }

    /// `root` gets no password, so the member must take certificates.
    fn enables_store_auth(&self, store: &StoreSettings) -> Result<bool> {
        if !self.values.is_on(ENABLE_STORE_AUTH.name) {
            return Ok(false);
        }
        let StoreSettings::Embedded(member) = store else {
            bail!("--enable-store-auth needs --registry embedded");
        };

        let text = |flag| {
            let given = self.member_value(flag);
            given.map_or("", |given| catena_text::trim(&given.text))
        };

        let mut urls = member.server.advertise_client.iter();
        ensure!(
            urls.any(|url| url.starts_with("https://")),
            "--enable-store-auth needs https in --advertise-client-urls"
        );
        ensure!(
            text("root-password-file").is_empty(),
            "--root-password-file enables authentication too: remove --enable-store-auth"
        );
        ensure!(
            catena_text::boolean(text("client-cert-auth")).is_ok_and(|is_set| is_set),
            "--enable-store-auth needs --client-cert-auth"
        );

        let [cacert, cert] = ["trusted-ca-file", "cert-file"].map(text);
        ensure!(
            !cacert.is_empty() && !cert.is_empty(),
            "--enable-store-auth needs --trusted-ca-file and --cert-file"
        );
        Ok(true)
    }

    fn services(&self) -> Result<Vec<&'static dyn Module>> {
        let names = || catena_text::list(self.values.text(SERVICES.name));
        let mut services = modules::all().to_vec();
        if let Some(name) = names().find(|name| services.iter().all(|known| known.name() != *name))
        {
            let known = modules::names(modules::all());
            bail!("unknown service {name:?}: expected {known}, or a file that ends in .toml");
        }
        services.retain(|service| names().any(|name| name == service.name()));
        services.sort_by_key(|service| service.is_entry_point());
        ensure!(
            !services.is_empty(),
            "nothing to run: name a service, as in `catena run user`, `catena run gateway` or `catena run user gateway`, or a TOML file with `services = [\"user\", \"gateway\"]`"
        );
        Ok(services)
    }

    fn store(&self) -> Result<(StoreSettings, LogConfig)> {
        let mut assignments = Vec::new();
        if self.is_embedded() {
            let remote = ["endpoints", "cacert", "cert", "key"];
            if let Some(found) = remote.iter().find_map(|name| self.values.given(name)) {
                bail!(
                    "{} is for a remote store, but --registry is embedded: remove it, or use --registry etcd",
                    found.origin
                );
            }
            if let Some(found) = self.member_value(CONFIG_FILE) {
                bail!(
                    "{} is only for `catena server`, but --registry is embedded: unset it, and set the flags of the member on the command line or in the table [member] of a TOML file",
                    found.origin
                );
            }
            assignments.clone_from(&self.member);
        } else if let Some(given) = self
            .member
            .iter()
            .find(|given| !given.origin.starts_with("ETCD_"))
        {
            bail!(
                "{} configures an embedded store member, but --registry is etcd: remove it, or use --registry embedded",
                given.origin
            );
        }

        for name in ["log-level", "log-format"] {
            assignments.push(assignment(
                name,
                self.values.text(name),
                &format!("--{name}"),
            )?);
        }

        let settings =
            config::from_assignments(&assignments).map_err(|error| anyhow!("{error}"))?;
        let log = settings.log.clone();
        if self.is_embedded() {
            return Ok((StoreSettings::Embedded(Box::new(settings)), log));
        }

        if let Some(endpoints) = self.values.given("endpoints") {
            syntax::parse_endpoints(&endpoints.text)
                .map_err(|why| anyhow!(endpoints.invalid(&why)))?;
        }

        let [cacert, cert, key] =
            ["cacert", "cert", "key"].map(|name| self.values.text(name).to_owned());
        let store = RemoteStore::new(
            self.values.text("endpoints"),
            TlsFiles {
                cacert,
                cert,
                key,
                ..TlsFiles::default()
            },
        )?;
        Ok((StoreSettings::Remote(store), log))
    }

    /// Name, value and source of every setting, for `catena config explain`.
    pub(crate) fn explain(&self) -> Vec<[String; 3]> {
        let settings = self.values.iter().filter(|setting| !setting.key.is_refused);
        let rows = settings.map(|setting| {
            [
                setting.name.clone(),
                setting.shown(),
                setting.origin.clone(),
            ]
        });

        let member = flags::member_flags().filter(|flag| self.is_embedded() && flag.is_current());
        let member = member.map(|flag| {
            let given = self.member_value(flag.name);
            [
                format!("{MEMBER}.{}", flag.name),
                given.map_or(flag.default, |given| &given.text).to_owned(),
                given.map_or("default", |given| &given.origin).to_owned(),
            ]
        });
        rows.chain(member).collect()
    }
}

fn assignment(name: &str, text: &str, origin: &str) -> Result<FlagAssignment> {
    Ok(FlagAssignment {
        flag: config::flags::find(name)
            .with_context(|| format!("a member has no flag --{name}"))?,
        text: text.to_owned(),
        origin: origin.to_owned(),
    })
}
