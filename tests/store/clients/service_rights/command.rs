//! `catena ctl grant`, and what the rights of its users exclude.

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{AuthStatusRequest, auth_client::AuthClient},
};
use catena_client::{Error, Kv, Remote, Retry, request};
use framework::{Cluster, Setup, Target, Tool};

use super::store::Store;
use crate::security::{Authority, add_tls_port, enable_authentication};

/// Whether the user may read the key, and whether it may write it: `rw`, `r-` or `--`.
async fn access(user: &Remote, key: &str) -> Result<String> {
    let letter = |result: Result<(), Error>, letter| match result {
        Ok(()) => Ok(letter),
        Err(error) if error.is(errors::PERMISSION_DENIED) => Ok('-'),
        Err(error) => Err(error),
    };
    let read = user.range(request::get(key.to_owned())).await.map(drop);
    let written = user.put(request::put(key.to_owned(), "")).await.map(drop);
    Ok(String::from_iter([
        letter(read, 'r')?,
        letter(written, 'w')?,
    ]))
}

/// The number that each change of a user or role raises.
async fn auth_revision(store: &Store) -> Result<u64> {
    let send =
        |channel, request| async move { AuthClient::new(channel).auth_status(request).await };
    let status = store.root.call(Retry::Always, AuthStatusRequest {}, send);
    Ok(status.await?.auth_revision)
}

pub(super) async fn services_are_refused_the_keys_of_others(target: Target) -> Result<()> {
    let store = Store::start(target).await?;
    let mut users = Vec::new();
    for (arguments, user) in [
        ("gateway", "gateway~default"),
        ("user", "user~default"),
        ("chat", "chat~default"),
        ("shop", "shop~default"),
        ("user --namespace=staging", "user~staging"),
    ] {
        store.grant(arguments)?;
        users.push(store.client(user)?);
    }

    // The columns are the users above.
    for (key, expected) in [
        ("/auth/v1/default/accounts/ann", "rw -- -- -- --"),
        ("/auth/v1/default/sessions/1", "rw -- -- -- --"),
        ("/auth/v1/default/revoked/1", "rw r- r- r- --"),
        ("/auth/v1/staging/accounts/ann", "-- -- -- -- --"),
        ("/registry/v1/default/gateway/1", "rw r- r- r- --"),
        ("/registry/v1/default/user/1", "r- rw r- r- --"),
        ("/registry/v1/default/shop/1", "r- r- r- rw --"),
        ("/registry/v1/default/shop-admin/1", "r- r- r- r- --"),
        ("/registry/v1/staging/user/1", "-- -- -- -- rw"),
        ("/registry-override/v1/default/shop/1", "r- r- r- r- --"),
        ("/microservices/user/1", "r- rw r- r- r-"),
        ("/services/user/1", "r- r- r- r- r-"),
        ("user/10.0.0.1:80", "-- rw -- -- --"),
        ("user.rpc/1", "-- rw -- -- --"),
        ("shop/orders/1", "-- -- -- -- --"),
        ("/config/v1/default/_shared/a.yaml", "rw r- r- r- --"),
        ("/config/v1/default/shop/a.yaml", "rw -- -- r- --"),
        ("/config/v1/default/shop@eu/a.yaml", "rw -- -- r- --"),
        ("/config/v1/default/shop-admin/a.yaml", "rw -- -- -- --"),
        ("/config/v1/default/auth/a.yaml", "rw -- -- -- --"),
        ("/config/v1/staging/user/a.yaml", "-- -- -- -- r-"),
        ("/config-history/v1/default/shop/a.yaml/1", "rw -- -- r- --"),
        ("/databases/v1/default/shop/1/1", "-- -- -- rw --"),
        ("/users/v1/default/ids/1", "-- rw -- -- --"),
        ("/chat/v1/default/lobby/trimmed", "-- -- rw -- --"),
        ("/jobs/v1/default/1", "rw -- -- -- --"),
        ("/idempotency/v1/default/1", "rw -- -- -- --"),
    ] {
        let mut found = Vec::new();
        for user in &users {
            found.push(access(user, key).await?);
        }
        ensure!(found.join(" ") == expected, "{key}: {found:?}");
    }

    let ctl = store.program("shop~default")?;
    let account = ["ctl", "auth", "put", "eve", "--scope=admin"];
    let error = ctl.run_with_input(&account, "secret")?.err()?;
    ensure!(error.contains("permission denied"), "{error}");
    Ok(())
}

pub(super) async fn second_run_changes_only_what_differs(target: Target) -> Result<()> {
    let store = Store::start(target).await?;
    let printed = store.grant("gateway")?;
    let expected = "user gateway~default: created\nrole gateway~default: created\n\
                    role gateway~default: granted to user gateway~default\n";
    ensure!(printed == expected, "{printed}");

    let revision = auth_revision(&store).await?;
    let printed = store.ctl("grant gateway", "another password")?.ok()?;
    let expected =
        "user gateway~default: exists, and keeps its password\nrole gateway~default: unchanged\n";
    ensure!(printed == expected, "{printed}");
    ensure!(auth_revision(&store).await? == revision);

    let gateway = store.client("gateway~default")?;
    let registration = "/registry/v1/default/shop/1";
    let printed = store.grant("gateway --nacos --discover=Order.Rpc")?;
    ensure!(printed.contains("granted read on Order.Rpc/*"), "{printed}");
    ensure!(access(&gateway, registration).await? == "rw");
    ensure!(access(&gateway, "Order.Rpc/1").await? == "r-");
    let printed = store.grant("gateway")?;
    ensure!(
        printed.contains("revoked access to Order.Rpc/*"),
        "{printed}"
    );
    ensure!(access(&gateway, registration).await? == "r-");
    ensure!(access(&gateway, "Order.Rpc/1").await? == "--");

    store.grant("shop --to=gateway~default")?;
    ensure!(access(&gateway, registration).await? == "rw");
    ensure!(access(&gateway, "/jobs/v1/default/1").await? == "rw");
    let key = "-----BEGIN PRIVATE KEY-----";
    let put = "config put auth old.txt - --force";
    store.ctl(put, key)?.ok()?;
    let warning = store.ctl("grant reader --auth-documents", "secret")?.stderr;
    ensure!(warning.contains("can sign tokens"), "{warning}");
    store.grant("edge --gateway")?;
    let edge = store.client("edge~default")?;
    ensure!(access(&edge, "/auth/v1/default/accounts/ann").await? == "rw");
    Ok(())
}

pub(super) async fn invalid_requests_change_nothing(target: Target) -> Result<()> {
    let store = Store::start(target).await?;
    store.grant("chat")?;

    let revision = auth_revision(&store).await?;
    let as_chat = format!("shop --endpoints={}", store.endpoint("chat~default"));
    let anonymous = format!("shop --endpoints={}", store.cluster.endpoints());
    for (arguments, password, expected) in [
        ("shop/", "secret", "invalid service name"),
        ("shop --nacos", "secret", "--nacos is only for gateways"),
        ("shop --layouts=consul", "secret", "unknown layout"),
        ("shop --discover=/", "secret", "invalid service name"),
        ("auth", "secret", "permit this with --auth-documents"),
        ("shop", "\n", "the password must not be empty"),
        ("shop", &"x".repeat(73), "longer than 72 bytes"),
        (&as_chat, "secret", "as a user with the role root"),
        (&anonymous, "secret", "requires a valid login"),
    ] {
        let error = store.ctl(&format!("grant {arguments}"), password)?.err()?;
        ensure!(error.contains(expected), "{arguments}: {error}");
    }
    ensure!(auth_revision(&store).await? == revision);
    Ok(())
}

pub(super) async fn user_without_password_needs_its_certificate(target: Target) -> Result<()> {
    let (authority, dir) = (Authority::new()?, tempfile::tempdir()?);
    let trusted = format!(
        "--trusted-ca-file={}",
        authority.write(dir.path())?.display()
    );
    let flags = ["--bcrypt-cost=4", "--client-cert-auth", &trusted];
    let mut cluster = Cluster::prepare(Setup::new(target, 1).flags(&flags))?;
    let port = add_tls_port(&mut cluster.members[0], &authority, "127.0.0.1", dir.path())?;
    cluster.start_all().await?;
    let program =
        Tool::new(Target::Catena.program()?).env("CATENA_ENDPOINTS", &cluster.endpoints());
    let granted = program.run(&["ctl", "grant", "shop", "--no-password"])?;
    ensure!(granted.stderr.contains("auth enable"), "{granted:?}");
    granted.ok()?;
    enable_authentication(&cluster).await?;

    let (certificate, key) = authority.sign("shop~default")?;
    let shop = Remote::builder(&[format!("https://127.0.0.1:{port}")])
        .ca_certificate(&*authority.pem)
        .client_certificate(&*certificate, &*key)
        .connect()?;
    ensure!(access(&shop, "/registry/v1/default/shop/1").await? == "rw");
    ensure!(access(&shop, "/registry/v1/default/user/1").await? == "r-");
    Ok(())
}
