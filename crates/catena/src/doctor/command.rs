//! The command itself: runs all checks and prints their findings.

use std::process::ExitCode;

use anyhow::Result;
use catena_app::module::{Finding, ModuleSettings, Severity};

use super::{access, documents, machine, queue, rights, store};
use crate::run::{
    self, RunOptions,
    settings::{RunSettings, StoreSettings},
};

/// Runs all checks and prints the findings. The exit code is 1 if the services could not run.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: &RunOptions) -> Result<ExitCode> {
    let settings = match read_settings(options) {
        Ok(settings) => settings,
        Err(error) => {
            let detail = format!("{error:#}");
            let remedy = match detail.contains("No such file") {
                true => {
                    "correct the path; a relative path starts at the current directory, even in a settings file"
                }
                false => {
                    "correct the setting; `catena config explain` prints every setting and its source"
                }
            };

            return Ok(print_findings(&[Finding::failure(
                "configuration",
                detail,
                remedy,
            )]));
        }
    };

    let mut findings = vec![Finding::ok("configuration", "all settings are valid")];
    let warnings = settings.values.warnings().iter();
    findings.extend(
        warnings.map(|text| Finding::warning("configuration", text, "correct or unset it")),
    );
    findings.extend(machine::ports(&settings, options.services_or_file.is_empty()).await);
    findings.extend(machine::member_tls(&settings));
    if let StoreSettings::Embedded(member) = &settings.store {
        findings.extend(access::of_member(member));
    }

    findings.push(machine::files());
    let has_member = matches!(settings.store, StoreSettings::Embedded(_));
    let dirs = machine::data_directories(&settings);
    findings.extend(dirs.iter().map(|dir| machine::disk(dir, has_member)));

    // An embedded store does not run yet.
    if let StoreSettings::Remote(store) = &settings.store {
        let (found, is_usable) = store::check(store).await;
        findings.extend(found);
        if is_usable {
            findings.extend(access::of_remote(store).await);
            findings.extend(documents::check(store, settings.values.text("namespace")).await);
            let are_named = !options.services_or_file.is_empty();
            findings.extend(rights::check(store, &settings, are_named).await);
        }
    }
    findings.extend(queue::check(&settings).await);

    for module in &settings.services {
        findings.extend(
            module
                .examine(&ModuleSettings::of(*module, &settings.values))
                .await,
        );
    }
    Ok(print_findings(&findings))
}

/// Reads the settings. Without a service, selects all of them.
fn read_settings(options: &RunOptions) -> Result<RunSettings> {
    let mut values = run::read_values(options)?;
    if options.services_or_file.is_empty() {
        values.default_to_local_services();
    }
    values.settings()
}

fn print_findings(findings: &[Finding]) -> ExitCode {
    let lines: Vec<String> = findings.iter().map(Finding::render).collect();
    crate::print(&lines.join("\n"));
    let worst = findings.iter().map(|finding| finding.severity).max();
    match worst {
        Some(Severity::Failure) => ExitCode::FAILURE,
        Some(Severity::Ok | Severity::Warning) | None => ExitCode::SUCCESS,
    }
}
