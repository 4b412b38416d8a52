//! Derives the settings of each process with services from those that the user has given.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use catena_app::module::{Setting, Source, Values};
use catena_gateway::nacos;

use super::{certificate::DevelopmentCertificate, spec::ServiceSpec};
use crate::{
    local::{self, Address, ServicePorts},
    modules,
    run::settings::SettingValues,
};

/// The services of `count` processes. `certificate` is that of `--tls`.
pub(super) fn plan(
    values: &Values,
    count: u8,
    ports: &mut ServicePorts,
    certificate: Option<&DevelopmentCertificate>,
    data_dir: &Path,
) -> Result<Vec<ServiceSpec>> {
    let services = (0..count).map(|index| {
        let name = format!("services{}", index + 1);
        let mut values = values.clone();
        let addresses = ports.assign(&mut values, index)?;
        if count > 1 {
            make_unique(&mut values, index)?;
        }

        check(values.clone(), certificate.is_some())?;
        if let Some(certificate) = certificate {
            use_certificate(&mut values, certificate)?;
        }

        Ok(ServiceSpec {
            addresses,
            certificate: certificate.cloned(),
            values,
            log: data_dir.join(format!("{name}.log")),
            name,
        })
    });
    services.collect()
}

/// The flags of `catena run` for these settings. Values from variables can be secrets, so processes
/// inherit the variables, and their command lines do not show the values.
pub(super) fn flags(values: &Values) -> impl Iterator<Item = String> {
    let needs_flag = |setting: &&Setting| match setting.source {
        Source::Default => false,
        Source::Variable => !local::is_passed_on(&setting.origin),
        Source::File | Source::Flag => true,
    };
    let settings = values.iter().filter(needs_flag);
    settings.map(|setting| format!("--{}={}", setting.flag(), setting.text))
}

/// Changes the values that two processes cannot share.
fn make_unique(values: &mut Values, index: u8) -> Result<()> {
    let number = index + 1;
    if let Some(first) = nacos::address(values) {
        let own = Address::parse(&first)?.of_instance(index)?.to_string();
        values.set(
            nacos::LISTEN_SETTING,
            &own,
            Source::Flag,
            "--gateway-nacos-listen",
        );
    }

    if let Some(first) = catena_gateway::redirect_address(values) {
        let own = Address::parse(&first)?.of_instance(index)?.to_string();
        values.set(
            "gateway.redirect-listen",
            &own,
            Source::Flag,
            "--gateway-redirect-listen",
        );
    }

    let mut change = |name: &str, change: &dyn Fn(&str) -> Result<String>| -> Result<()> {
        if let Some(given) = values.given(name).filter(|it| !it.text.is_empty()).cloned() {
            values.set(name, &change(&given.text)?, Source::Flag, &given.origin);
        }
        Ok(())
    };

    for module in modules::local().iter().filter(|it| !it.is_entry_point()) {
        let table = module.name();
        change(&format!("{table}.id"), &|id| Ok(format!("{id}-{number}")))?;
        change(&format!("{table}.advertise"), &|first| {
            Ok(Address::parse(first)?.of_instance(index)?.to_string())
        })?;
    }

    change("backup.dir", &|dir| Ok(format!("{dir}/{number}")))?;
    change("cache-file", &|file| {
        let file = Path::new(file);
        let stem = file.file_stem().unwrap_or_default().display();
        let mut own = file.with_file_name(format!("{stem}-{number}"));
        own.add_extension(file.extension().unwrap_or_default());
        Ok(own.display().to_string())
    })
}

/// Runs the checks of `catena run`, so that no process starts with settings that it would refuse.
fn check(mut values: Values, creates_certificate: bool) -> Result<()> {
    if creates_certificate {
        // These settings need the certificate, which does not exist yet.
        values.set("gateway.redirect-listen", "", Source::Flag, "--tls");
        values.set("gateway.tls-client-ca", "", Source::Flag, "--tls");
    }
    let mut values = SettingValues::new(values);
    values.default_to_local_services();
    values.settings().map(drop)
}

/// Applies `--tls`.
fn use_certificate(values: &mut Values, certificate: &DevelopmentCertificate) -> Result<()> {
    let gateway = Address::parse(values.text("gateway.listen"))?;
    ensure!(
        ["127.0.0.1", "[::1]", "localhost"].contains(&gateway.client_host()),
        "--tls creates a certificate for localhost, but the gateway listens on {gateway}: use --gateway-tls-cert and --gateway-tls-key instead"
    );

    let mut settings = vec![
        (
            "gateway.tls-cert",
            certificate.certificate().display().to_string(),
        ),
        ("gateway.tls-key", certificate.key().display().to_string()),
    ];

    if values.given("console.gateway").is_none() {
        settings.extend([
            (
                "console.gateway",
                format!("https://localhost:{}", gateway.port),
            ),
            ("console.gateway-ca", certificate.ca().display().to_string()),
        ]);
    }

    for (name, text) in settings {
        if let Some(given) = values.given(name) {
            bail!(
                "{} cannot be used with --tls, which creates this file",
                given.origin
            );
        }
        values.set(name, &text, Source::Flag, "--tls");
    }
    Ok(())
}
