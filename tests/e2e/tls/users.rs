//! Certificates as users.

use anyhow::{Result, ensure};
use framework::{Tool, case};

use super::{
    Case,
    store::{LATEST, Store, eventually, presenting},
};

pub(super) const CASES: &[Case] = &[case!(certificate_is_a_user_only_with_the_flag)];

async fn certificate_is_a_user_only_with_the_flag(store: &mut Store) -> Result<()> {
    store.secure();
    store.start().await?;
    let client = store.etcdctl(LATEST, 0)?;
    let client = client.default_flag("--command-timeout", "90s");
    let client = client.default_flag("--dial-timeout", "90s");
    for command in [
        "user add root:secret",
        "user grant-role root root",
        "role add shop",
        "role grant-permission shop readwrite /shop/ --prefix",
        "user add client --no-password",
        "user grant-role client shop",
        "auth enable",
        "put /shop/open yes",
    ] {
        client.run(&command.split(' ').collect::<Vec<_>>())?.ok()?;
    }
    let refusal = client.run(&["put", "other", "1"])?.err()?;
    ensure!(refusal.contains("permission denied"), "{refusal}");

    // A browser sends its certificate for any page, so the JSON gateway ignores it.
    let curl = Tool::new("curl".into()).default_flag("--noproxy", "*");
    let curl = curl.default_flag("--cacert", &store.authority.path("ca.pem"));
    let url = format!("{}/v3/kv/range", store.url(0));
    let range = ["-d", r#"{"key": "L3Nob3Avb3Blbg=="}"#, &url];
    let answer = presenting(curl, &store.client).run(&range)?.ok()?;
    ensure!(answer.contains("user name is empty"), "{answer}");

    store.cluster.members[0].kill()?;
    store.add_flags(&["--client-cert-auth=false"]);
    store.spawn()?;
    eventually(&client, &["--user=root:secret", "get", "/shop/open"]).await?;
    let refusal = client.run(&["get", "/shop/open"])?.err()?;
    ensure!(refusal.contains("user name is empty"), "{refusal}");
    Ok(())
}
