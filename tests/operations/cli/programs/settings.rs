//! The file of `catena register --settings`.

use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
};

use anyhow::{Context, Result};
use framework::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Site, Worker};

fn file_of(worker: &Worker) -> &Path {
    Path::new(&worker.variables["SETTINGS_FILE"])
}

fn settings_of(worker: &Worker) -> Value {
    serde_json::from_slice(&fs::read(file_of(worker)).unwrap()).unwrap()
}

/// E2
#[tokio::test]
async fn file_has_the_merged_documents_with_gray_rules_profiles_and_secrets() -> Result<()> {
    let site = Site::start().await?;
    let directory = tempfile::tempdir()?;
    let keys = directory.path().join("keys").display().to_string();
    site.run(&format!("ctl config key {keys}"), "")?;
    let seal = format!("ctl config seal mailer app.yaml password --config-keys={keys}");
    let sealed = site.run(&seal, "s3cret")?;
    site.run("ctl config put _shared app.yaml -", "{pool: 1, host: a}")?;
    site.run(
        "ctl config put mailer app.yaml -",
        &format!("pool: 2\npassword: {sealed}"),
    )?;
    site.run("ctl config put mailer@eu app.yaml -", "host: eu")?;

    let flags = format!("mailer --settings=json --config-keys={keys}");
    let one = site.worker(&format!("{flags} --id=one")).await?;
    let two = site
        .worker(&format!("{flags} --id=two --profile=eu"))
        .await?;
    let unchanged = json!({"host": "a", "password": "s3cret", "pool": 2});
    assert_eq!(settings_of(&one), unchanged);
    assert_eq!(settings_of(&two)["host"], "eu");
    for path in file_of(&one).ancestors().take(2) {
        assert_eq!(fs::metadata(path)?.permissions().mode() & 0o077, 0);
    }
    site.wait_for("ctl config listeners mailer", "one").await?;

    let inode = fs::metadata(file_of(&two))?.ino();
    site.run(
        "ctl config gray put mailer app.yaml trial - --id=two",
        "pool: 3",
    )?;
    until("the rule applies", || settings_of(&two)["pool"] == 3).await;
    assert_ne!(fs::metadata(file_of(&two))?.ino(), inode);
    assert_eq!(settings_of(&one), unchanged);

    let secrets = file_of(&one).parent().context("no directory")?;
    one.register.signal(Signal::KILL)?;
    until("the secrets are removed", || !secrets.exists()).await;
    Ok(())
}

/// E2
#[tokio::test]
async fn program_does_not_start_with_a_secret_that_it_cannot_open() -> Result<()> {
    let site = Site::start().await?;
    let directory = tempfile::tempdir()?;
    let keys = directory.path().join("keys").display().to_string();
    site.run(&format!("ctl config key {keys}"), "")?;
    let seal = format!("ctl config seal mailer app.yaml password --config-keys={keys}");
    let sealed = site.run(&seal, "s3cret")?;
    site.run(
        "ctl config put mailer app.yaml -",
        &format!("password: {sealed}"),
    )?;

    let line = "register mailer --worker --settings=yaml -- cat {settings}";
    let mut register = site.catena.spawn(&line.split(' ').collect::<Vec<_>>())?;
    register.wait_for_output("waits for its settings").await?;
    // The command can fail, because the instance exits before it reports.
    let put = ["ctl", "config", "put", "mailer", "app.yaml", "-"];
    site.catena.run_with_input(&put, "password: plain")?;

    let (code, printed) = register.wait().await?;
    assert!(
        code == 0 && printed.contains(r#""password": "plain""#),
        "{printed}"
    );
    Ok(())
}
