//! Sealed values in configuration documents: only processes with the key decrypt them, and they
//! never appear in output.

use std::fs;

use anyhow::{Context, Result, ensure};
use framework::http_get;

use super::{
    operator::{Operator, status_for_body, wait_for_status},
    process::catena,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(sealed_values_open_only_with_their_key),
    case!(keys_and_sealed_values_need_no_store).catena_only(),
];

/// A sealed setting. Its digits occur nowhere else, so any occurrence in output is a leak.
const SECRET: &str = "7316553ms";

async fn sealed_values_open_only_with_their_key(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let keys = operator.dir.path().join("keys").display().to_string();
    operator.run(&["key", &keys])?.ok()?;
    let flag = format!("--config-keys={keys}");
    let key = fs::read_to_string(&keys)?;
    let (id, _) = key.split_once(':').context("a key has an id")?;
    let seal = |path: &str, secret: &str| -> Result<String> {
        let secret = operator.file("secret", &format!("{secret}\n"))?;
        let sealed = operator.run(&["seal", "gateway", "app.toml", path, &secret, &flag])?;
        Ok(sealed.ok()?.trim().to_owned())
    };
    let bytes = seal("gateway.body-bytes-max", "256")?;
    let idle = seal("gateway.body-idle", SECRET)?;
    let document =
        |idle: &str| format!("[gateway]\nbody-bytes-max = '{bytes}'\nbody-idle = '{idle}'\n");

    // Keys from a file and from a variable; no key; another key with the same id.
    let debug = "--log-level=debug";
    let by_file = operator.start("gateway", &[&flag, debug]).await?;
    let with = catena()?.env("CATENA_CONFIG_KEY", key.trim());
    let by_variable = operator.start_as(&with, "gateway", &[debug]).await?;
    let without = operator.start("gateway", &[debug]).await?;
    let other = operator.dir.path().join("other").display().to_string();
    operator.run(&["key", &other])?.ok()?;
    let other = fs::read_to_string(&other)?;
    let (_, other) = other.split_once(':').context("a key has an id")?;
    let impostor = catena()?.env("CATENA_CONFIG_KEY", &format!("{id}:{}", other.trim()));
    let impostor = operator.start_as(&impostor, "gateway", &[debug]).await?;

    operator.put_invalid("gateway", &document(&idle))?;
    for gateway in [&by_file, &by_variable] {
        operator
            .wait_for_state("gateway", gateway, "app.toml", "1 applied")
            .await?;
        wait_for_status(gateway, 300, 413).await?;
    }
    for (gateway, why) in [
        (
            &without,
            format!(
                "is sealed with the key \"{id}\", which this process does not have: it has none"
            ),
        ),
        (
            &impostor,
            format!("cannot be decrypted with the key \"{id}\""),
        ),
    ] {
        let (_, reason) = operator
            .wait_for_state("gateway", gateway, "app.toml", "1 rejected")
            .await?;
        ensure!(
            reason.contains(&format!("gateway.body-bytes-max {why}")),
            "{reason}"
        );
        ensure!(status_for_body(gateway, 300).await? == 400);
    }

    // A sealed value can be decrypted only at the path for which it was sealed. A truncated value
    // is refused when it is published.
    operator.put_invalid("gateway", &format!("moved = '{idle}'\n"))?;
    let (_, reason) = operator
        .wait_for_state("gateway", &by_file, "app.toml", "2 rejected")
        .await?;
    ensure!(reason.contains("moved cannot be decrypted"), "{reason}");
    ensure!(status_for_body(&by_file, 300).await? == 413);
    let cut = operator.file("cut", &document(&idle[..idle.len() - 3]))?;
    let refused = operator.run(&["put", "gateway", "app.toml", &cut])?.err()?;
    ensure!(
        refused.contains("is not a complete sealed value"),
        "{refused}"
    );

    operator.put_invalid("gateway", &document(&seal("gateway.body-idle", SECRET)?))?;
    operator
        .wait_for_state("gateway", &by_file, "app.toml", "3 applied")
        .await?;
    let mut shown = String::new();
    for args in [
        &["get", "gateway", "app.toml"][..],
        &["diff", "gateway", "app.toml", "1", "3"],
        &["history", "gateway", "app.toml"],
        &["listeners", "gateway"],
    ] {
        shown.push_str(&operator.run(args)?.ok()?);
    }
    ensure!(shown.contains(&format!("enc:v1:{id}:***")), "{shown}");
    for path in ["", "/history/1", "/diff?from=1&to=3"] {
        let path = format!("/v1/config/default/gateway/app.toml{path}");
        let answer = http_get(&by_file.admin, &path).await?;
        ensure!(answer.status == 200, "{answer:?}");
        shown.push_str(&answer.body);
    }
    shown.push_str(&f.ok(&["get", "--prefix", "/config"])?);
    for gateway in [&by_file, &by_variable, &without, &impostor] {
        shown.push_str(&gateway.running.output());
    }
    for secret in ["7316553", key.trim(), other.trim()] {
        ensure!(!shown.contains(secret), "{secret}: {shown}");
    }
    let gateways = vec![by_file, by_variable, without, impostor];
    operator.clean_up(f, gateways).await
}

async fn keys_and_sealed_values_need_no_store(_: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let keys = dir.path().join("keys").display().to_string();
    let tool = catena()?.env("CATENA_ENDPOINTS", "http://127.0.0.1:1");
    let config = |args: &[&str], input: &str| {
        tool.run_with_input(&[&["ctl", "config"], args].concat(), input)
    };
    let seal = ["seal", "shop", "app.toml", "db.password"];
    let refused = config(&seal, "hunter2")?.err()?;
    ensure!(
        refused.contains("there is no key to seal with")
            && refused.contains("catena ctl config key"),
        "{refused}"
    );
    let output = config(&["key", &keys], "")?.ok()?;
    let key = fs::read_to_string(&keys)?;
    let (id, secret) = key.trim().split_once(':').context("a key has an id")?;
    ensure!(output.contains(id) && !output.contains(secret), "{output}");
    let mode = std::os::unix::fs::PermissionsExt::mode(&fs::metadata(&keys)?.permissions());
    ensure!(mode & 0o777 == 0o600, "{mode:o}");
    let refused = config(&["key", &keys], "")?.err()?;
    ensure!(refused.contains("must not exist yet"), "{refused}");
    ensure!(
        fs::read_to_string(&keys)? == key,
        "the key file was changed"
    );

    let flag = format!("--config-keys={keys}");
    let sealed = config(&[&seal[..], &[&flag]].concat(), "hunter2\n")?.ok()?;
    ensure!(sealed.starts_with(&format!("enc:v1:{id}:")), "{sealed}");
    let with = tool.clone().env("CATENA_CONFIG_KEY", key.trim());
    let sealed = with.run_with_input(&[&["ctl", "config"], &seal[..]].concat(), "hunter2")?;
    ensure!(sealed.ok()?.starts_with(&format!("enc:v1:{id}:")));

    for (text, why) in [
        ("hunter2", "a key is 32 bytes in base64"),
        ("", "there is no key"),
    ] {
        fs::write(&keys, text)?;
        let refused = config(&[&seal[..], &[&flag]].concat(), "x")?.err()?;
        ensure!(
            refused.contains(why) && !refused.contains("hunter2"),
            "{refused}"
        );
    }
    let missing = dir.path().join("nowhere").display().to_string();
    let missing = format!("--config-keys={missing}");
    let refused = catena()?.run(&["run", "gateway", "--gateway-listen=127.0.0.1:0", &missing])?;
    let refused = refused.err()?;
    ensure!(
        refused.contains("cannot read the encryption keys"),
        "{refused}"
    );
    Ok(())
}
