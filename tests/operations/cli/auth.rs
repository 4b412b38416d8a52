//! The commands of `catena ctl auth` that need no store, and the checks of the file of `--auth`.

use std::{fs, path::Path, process::Output};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use tempfile::TempDir;

use crate::{catena, output, stderr, stdout};

/// Runs `catena ctl auth` with arguments that spaces separate.
fn auth(dir: &Path, args: &str) -> Output {
    let mut command = catena();
    // `token` lists its token in the store, if one answers.
    command.env("CATENA_ENDPOINTS", "http://127.0.0.1:1");
    command.args(["ctl", "auth"]).args(args.split(' '));
    output(command.current_dir(dir))
}

/// A directory with the file `a.yaml`, which ends with these lines.
fn settings(lines: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    assert!(auth(dir.path(), "init a.yaml").status.success());
    let file = dir.path().join("a.yaml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + lines).unwrap();
    dir
}

#[test]
fn commas_separate_scopes() {
    let dir = settings("");
    let args = "token job --scope admin,users --scope metrics --auth a.yaml";
    let token = stdout(&auth(dir.path(), args));
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
    let claims: serde_json::Value = serde_json::from_slice(&claims.unwrap()).unwrap();
    assert_eq!(claims["scope"], "admin users metrics");
}

#[test]
fn credentials_that_gateways_would_refuse_are_not_created() {
    let dir = settings("");
    let long = format!("token job --scope {} --auth a.yaml", "a,".repeat(4000));
    for (args, expected) in [
        (long.as_str(), "at most 8192"),
        ("token  --auth a.yaml", "the subject must not be empty"),
        ("token job --ttl 0s --auth a.yaml", "at least 1s"),
        ("init b.yaml --issuer=", "must not be empty"),
        ("init b.toml", "must end in .yaml"),
    ] {
        let refused = auth(dir.path(), args);
        assert!(!refused.status.success() && refused.stdout.is_empty());
        assert!(stderr(&refused).contains(expected), "{refused:?}");
    }
}

#[test]
fn single_values_stand_for_lists_in_the_file() {
    let [single, lists] = [
        "{ path: /a, methods: PUT, scopes: ops }",
        "[{ path: /a, methods: [PUT], scopes: [ops] }]",
    ]
    .map(|access| {
        let dir = settings(&format!("  access: {access}\n"));
        let public = auth(dir.path(), "public --auth a.yaml");
        let tree: serde_json::Value = serde_yaml_ng::from_slice(&public.stdout).unwrap();
        tree["auth"]["access"].clone()
    });
    assert_eq!(single[0]["scopes"][0], "ops");
    assert_eq!(single, lists);
}

#[test]
fn public_settings_cannot_sign() {
    let dir = settings("");
    let public = stdout(&auth(dir.path(), "public --auth a.yaml"));
    assert!(public.contains("PUBLIC KEY") && !public.contains("PRIVATE"));
    fs::write(dir.path().join("b.yaml"), public).unwrap();
    let refused = auth(dir.path(), "token job --auth b.yaml");
    assert!(stderr(&refused).contains("no private key"), "{refused:?}");
}

#[test]
fn a_file_with_access_rules_that_cannot_work_is_refused() {
    let dir = settings("  access: [{ path: /a, methods: [DELTE] }]\naccess: [{ path: /b }]\n");
    let args =
        "run gateway --gateway-listen 127.0.0.1:0 --endpoints http://127.0.0.1:1 --auth a.yaml";
    let refused = output(catena().args(args.split(' ')).current_dir(dir.path()));
    assert!(!refused.status.success());
    for cause in [
        "auth.access.0.methods: a method is unknown",
        "access: this key has no effect at the top level",
    ] {
        assert!(stderr(&refused).contains(cause), "{refused:?}");
    }
}
