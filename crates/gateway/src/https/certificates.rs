//! [`Certificates`]: those in files, and those from ACME.

use std::{path::Path, sync::Arc};

use catena_acme::{Acme, Binding};
use catena_app::{
    Service,
    module::{CONFIG_KEY_VARIABLE, Context, ModuleSettings},
};
use catena_config::Keyring;
use catena_middleware::serve::{MoreCertificates, ServerTls, ServerTlsFiles};
use catena_tls::{ServerCertificates, Trust};

use crate::settings::{
    ACME, ACME_CA, ACME_EAB, ACME_EMAIL, REDIRECT_LISTEN, TLS_CERT, TLS_CLIENT_CA, TLS_KEY,
};

/// The certificates of a gateway. Without files of its own, it also presents that of `--tls-cert`.
#[derive(Clone)]
pub(crate) struct Certificates {
    files: Vec<ServerTlsFiles>,
    pub(crate) acme: Option<Arc<Acme>>,
}

impl Certificates {
    /// Checks the settings and reads the files. `has_tls` is whether the process has `--tls-cert`.
    pub(crate) fn check(
        settings: &ModuleSettings,
        has_tls: bool,
        keyring: &Keyring,
    ) -> Result<(), String> {
        let (files, has_acme) = (files(settings)?, settings.get(&ACME).is_some());
        for pair in &files {
            ServerTls::open(pair.clone())
                .map_err(|error| format!("the gateway cannot serve HTTPS: {error}"))?;
        }

        if trust(settings)?.is_some() && !has_acme {
            return Err("--gateway-acme-ca has no effect without --gateway-acme".to_owned());
        }
        if binding(settings)?.is_some() && !has_acme {
            return Err("--gateway-acme-eab has no effect without --gateway-acme".to_owned());
        }
        if settings.get(&ACME_EMAIL).is_some() && !has_acme {
            return Err("--gateway-acme-email has no effect without --gateway-acme".to_owned());
        }
        if has_acme && keyring.ids().next().is_none() {
            return Err(format!(
                "--gateway-acme seals private keys in the store: create a key with `catena ctl config key FILE`, \
                 and give it to all gateways with --config-keys or {CONFIG_KEY_VARIABLE}"
            ));
        }

        if settings.get(&REDIRECT_LISTEN).is_some() && files.is_empty() && !has_acme && !has_tls {
            return Err(
                "--gateway-redirect-listen needs HTTPS: set --gateway-tls-cert or --gateway-acme"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Reads the certificates in the store. Orders begin with [`Acme::run`].
    pub(crate) async fn open(context: &Context<'_>) -> Result<Self, String> {
        let (app, settings) = (context.app(), &context.settings);
        let files = files(settings)?;
        let Some(directory) = settings.get(&ACME) else {
            return Ok(Self { files, acme: None });
        };

        let acme = Acme::new(catena_acme::Options {
            kv: app.kv(),
            namespace: app.namespace(),
            directory,
            trust: trust(settings)?,
            binding: binding(settings)?,
            email: settings.get(&ACME_EMAIL),
            keyring: context.keyring().clone(),
        })
        .map_err(|error| error.to_string())?;
        acme.load().await;

        let measured = acme.clone();
        app.metrics()
            .add_writer(move |text| measured.write_metrics(text));
        Ok(Self {
            files,
            acme: Some(acme),
        })
    }

    /// Makes a service present the certificates.
    pub(crate) fn add_to(&self, service: Service) -> Service {
        let mut files = self.files.iter().cloned();
        service
            .tls(files.next())
            .more_certificates(MoreCertificates {
                files: files.collect(),
                hosts: self.acme.as_ref().map(|acme| acme.certificates()),
            })
    }

    /// Sets the hosts of the routes. ACME serves those that no file covers.
    pub(crate) fn set_hosts(&self, hosts: Vec<String>) {
        if let Some(acme) = &self.acme {
            acme.set_hosts(self.without_file(hosts));
        }
    }

    /// The hosts that are left to ACME, although it cannot certify them.
    pub(crate) fn uncertifiable(&self, mut hosts: Vec<String>) -> Vec<String> {
        hosts.retain(|host| self.acme.is_some() && !catena_acme::is_domain(host));
        match hosts.is_empty() {
            true => hosts,
            false => self.without_file(hosts),
        }
    }

    fn without_file(&self, mut hosts: Vec<String>) -> Vec<String> {
        let mut own = ServerCertificates::default();
        for pair in &self.files {
            let _reported_by_the_server = own.read(&pair.certificate, &pair.key);
        }
        hosts.retain(|host| !own.has_file_for(host));
        hosts
    }
}

fn binding(settings: &ModuleSettings) -> Result<Option<Binding>, String> {
    let Some(path) = settings.get(&ACME_EAB) else {
        return Ok(None);
    };
    let text = catena_text::read_file(&path)
        .map_err(|error| format!("cannot read --gateway-acme-eab {path}: {error}"))?;
    let binding = catena_text::trim(&text).parse().map(Some);
    binding.map_err(|error| format!("--gateway-acme-eab {path}: {error}"))
}

fn trust(settings: &ModuleSettings) -> Result<Option<Trust>, String> {
    let trust = settings
        .get(&ACME_CA)
        .map(|path| Trust::read(Path::new(&path)));
    trust
        .transpose()
        .map_err(|error| format!("--gateway-acme-ca: {error}"))
}

fn files(settings: &ModuleSettings) -> Result<Vec<ServerTlsFiles>, String> {
    let [certificates, keys, client_ca] =
        [TLS_CERT, TLS_KEY, TLS_CLIENT_CA].map(|key| settings.get(&key));
    let pair = |(certificate, key)| {
        ServerTlsFiles::from_settings("--gateway-tls", certificate, key, &client_ca)
    };
    let (certificates, keys) = (paths(&certificates), paths(&keys));
    if certificates.len() != keys.len() {
        return Err("--gateway-tls-key must have one file for each file of --gateway-tls-cert, in the same order".to_owned());
    }
    certificates
        .into_iter()
        .zip(keys)
        .filter_map(|paths| pair(paths).transpose())
        .collect()
}

/// The paths in a list. A single path can have a comma, or be empty.
fn paths(text: &str) -> Vec<&str> {
    match text.contains(',') && !Path::new(text).exists() {
        true => text.split(',').map(str::trim).collect(),
        false => vec![text],
    }
}
