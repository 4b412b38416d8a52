//! The first start after a snapshot was restored.

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use framework::{Target, Tool};

use super::recovery::{KEYS, check_recovered, put_with_retry};
use crate::fixture::{Case, Fixture, case};

const JWT: &[&str] = &[concat!(
    "--auth-token=jwt,sign-method=ES256,priv-key=",
    env!("CARGO_MANIFEST_DIR"),
    "/../server/tests/keys/p256.key"
)];

pub(crate) const CASES: &[Case] = &[
    case!(snapshot_restored_with_only_the_directory_starts)
        .fresh(&[])
        .catena_only(),
    case!(new_cluster_is_forced_after_a_restore_without_the_marker)
        .fresh(&[])
        .catena_only(),
    case!(token_newer_than_the_snapshot_is_refused)
        .fresh(JWT)
        .catena_only(),
];

/// Writes the keys. Returns the path of a snapshot beside the data directory.
async fn save(f: &Fixture<'_>) -> Result<String> {
    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        put_with_retry(&client, &format!("k{n}"), "v").await?;
    }
    let file = snapshot_path(f)?;
    f.ok(&["snapshot", "save", &file])?;
    Ok(file)
}

fn snapshot_path(f: &Fixture<'_>) -> Result<String> {
    let file = f.cluster.members[0].data_dir().with_file_name("backup.db");
    Ok(file.to_str().context("the path is not UTF-8")?.to_owned())
}

fn restore(f: &mut Fixture<'_>, file: &str, flags: &[&str]) -> Result<()> {
    let member = &mut f.cluster.members[0];
    member.wipe()?;
    let data_dir = format!("--data-dir={}", member.data_dir().display());
    let arguments = [&["restore", file, &data_dir], flags].concat();
    Tool::new(Target::Catena.program()?).run(&arguments)?.ok()?;
    Ok(())
}

/// The procedure in the documentation of Kubernetes.
async fn snapshot_restored_with_only_the_directory_starts(f: &mut Fixture<'_>) -> Result<()> {
    let file = save(f).await?;
    restore(f, &file, &[])?;
    check_recovered(f).await?;
    f.cluster.members[0].stop()?;
    check_recovered(f).await?;
    ensure!(f.cluster.members[0].log().contains("etcdctl member update"));
    Ok(())
}

async fn new_cluster_is_forced_after_a_restore_without_the_marker(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let file = save(f).await?;
    let member = &f.cluster.members[0];
    let (name, url) = (member.name.clone(), member.peer_url());
    let lost = f.cluster.prepare_joining("lost")?.peer_url();
    f.cluster.members.truncate(1);

    let cluster = format!("--initial-cluster={name}={url},lost={lost}");
    let flags = [
        "--name",
        &name,
        "--initial-advertise-peer-urls",
        &url,
        &cluster,
    ];
    restore(f, &file, &flags)?;
    std::fs::remove_file(f.cluster.members[0].data_dir().join("member/forced"))?;
    f.cluster.members[0].add_flag("--force-new-cluster");
    check_recovered(f).await
}

async fn token_newer_than_the_snapshot_is_refused(f: &mut Fixture<'_>) -> Result<()> {
    let file = snapshot_path(f)?;
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
        &format!("--user=root --password=secret snapshot save {file}"),
        "--user=root --password=secret role add later",
    ] {
        let line = format!("--dial-timeout=90s --command-timeout=90s {line}");
        f.ok(&line.split(' ').collect::<Vec<_>>())?;
    }

    let login = pb::AuthenticateRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    };

    let mut auth = f.cluster.client(0)?.auth();
    let token = auth.authenticate(login).await?.into_inner().token;
    let list_roles = async |f: &Fixture<'_>| {
        let mut request = tonic::Request::new(pb::AuthRoleListRequest {});
        request.metadata_mut().insert("token", token.parse()?);
        anyhow::Ok(f.cluster.client(0)?.auth().role_list(request).await)
    };
    list_roles(f).await??;
    restore(f, &file, &[])?;
    f.cluster.start_all().await?;

    let refusal = list_roles(f).await?.err().context("the token is valid")?;
    ensure!(
        refusal.message().contains("invalid auth token"),
        "{refusal}"
    );
    Ok(())
}
