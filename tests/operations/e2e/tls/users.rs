//! Certificates as users.

use anyhow::{Result, ensure};
use framework::{Target, Tool, case, wait_until};

use super::{
    Case,
    store::{LATEST, STEP_TIMEOUT, Store, eventually, https, presenting},
};

pub(super) const CASES: &[Case] = &[
    case!(certificate_is_a_user_only_with_the_flag),
    case!(wiped_member_is_rebuilt_only_with_the_role_root).members(3),
];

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

async fn wiped_member_is_rebuilt_only_with_the_role_root(store: &mut Store) -> Result<()> {
    store.secure();
    store.start().await?;
    let client = store.etcdctl(LATEST, 0)?;
    // An attempt that timed out may have added the user.
    let attempt = |line: &str| client.run(&line.split(' ').collect::<Vec<_>>());
    for user in ["root", "client"] {
        wait_until("the user has the role", STEP_TIMEOUT, async || {
            attempt(&format!("user add {user} --no-password")).ok()?;
            attempt(&format!("user grant-role {user} root"))
                .ok()?
                .ok()
                .ok()
        })
        .await?;
    }
    eventually(&client, &["auth", "enable"]).await?;

    let endpoints = format!("{},{}", store.url(0), store.url(1));
    let member = &mut store.cluster.members[2];
    member.wipe()?;
    member.start()?;
    ensure!(member.wait_exit().await?.code() == Some(1));
    let (data_dir, url) = (member.data_dir(), https(&member.peer_url()));
    let advice = ["catena rebuild --data-dir", "--cacert", "the role root"];
    store.logged(2, &advice).await?;

    let rebuild = Tool::new(Target::Catena.program()?)
        .leading_arg("rebuild")
        .default_flag("--data-dir", &data_dir.display().to_string())
        .default_flag("--endpoints", &endpoints)
        .default_flag("--cacert", &store.authority.path("ca.pem"));
    let arguments = ["--peer-urls", url.as_str()];
    let as_member = presenting(rebuild.clone(), &store.member);
    let refusal = wait_until("a refusal", STEP_TIMEOUT, async || {
        let refusal = as_member.run(&arguments).ok()?.err().ok();
        refusal.filter(|refusal| refusal.contains("needs the role root"))
    })
    .await?;
    ensure!(!refusal.contains("again"), "{refusal}");
    eventually(&presenting(rebuild, &store.client), &arguments).await?;
    store.start().await
}
