//! Catena's own Rust client and its programs with a store that uses TLS or authentication.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient},
};
use catena_client::{
    Error, Kv, Options, Remote, RemoteBuilder, Retry,
    pb::{AuthUserChangePasswordRequest, LeaseGrantRequest},
    request,
};
use framework::{Cluster, Setup, Target, Tool, case, wait_until};
use futures_util::future::LocalBoxFuture;
use tokio::time::{sleep, timeout};

use crate::security::{Authority, add_tls_port, enable_authentication};

/// Time limit for any step.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

type Case = framework::Case<fn(Target) -> LocalBoxFuture<'static, Result<()>>>;

pub(crate) const CASES: &[Case] = &[
    case!(tls_authenticates_both_sides),
    case!(programs_use_tls),
    case!(password_is_exchanged_for_a_token),
    case!(doctor_reports_a_wrong_password),
    case!(refused_tokens_are_renewed),
];

/// The only name in the certificate of the store.
const SERVER_NAME: &str = "etcd.test";

/// Starts a member that requires client certificates at a second port. `name` is the only name in
/// its certificate. Returns the URL of that port.
async fn start_with_tls(
    target: Target,
    authority: &Authority,
    name: &str,
    dir: &Path,
) -> Result<(Cluster, String)> {
    let mut cluster = Cluster::prepare(Setup::new(target, 1))?;
    let member = &mut cluster.members[0];
    let port = add_tls_port(member, authority, name, dir)?;
    member.add_flag("--client-cert-auth");
    member.add_flag(&format!(
        "--trusted-ca-file={}",
        authority.write(dir)?.display()
    ));
    cluster.start_all().await?;
    Ok((cluster, format!("https://127.0.0.1:{port}")))
}

async fn tls_authenticates_both_sides(target: Target) -> Result<()> {
    let (authority, other) = (Authority::new()?, Authority::new()?);
    let dir = tempfile::tempdir()?;
    let (_cluster, url) = start_with_tls(target, &authority, SERVER_NAME, dir.path()).await?;
    let (certificate, key) = authority.sign("client")?;
    let options = Options {
        request_timeout: Duration::from_millis(500),
        ..Options::default()
    };
    let anonymous = || Remote::builder(&[&url]).options(options);
    let builder = || anonymous().client_certificate(&*certificate, &*key);

    let remote = builder()
        .ca_certificate(&*authority.pem)
        .server_name(SERVER_NAME)
        .options(Options::default())
        .connect()?;
    let mut watcher = remote.watch(request::watch("k")).await?;
    remote.put(request::put("k", "v")).await?;
    let response = timeout(STEP_TIMEOUT, watcher.next()).await??;
    ensure!(response.events.len() == 1);

    let refusal = async |builder: RemoteBuilder| {
        let remote = builder.connect()?;
        loop {
            match remote.put(request::put("k", "v")).await {
                Ok(_) => bail!("the write succeeded"),
                // The last attempt can take longer than the others.
                Err(Error::Deadline) => {}
                Err(error) => return Ok(error.to_string()),
            }
        }
    };
    let refusal = |builder| timeout(STEP_TIMEOUT, refusal(builder));
    let untrusted = builder()
        .ca_certificate(&*other.pem)
        .server_name(SERVER_NAME);
    let error = refusal(untrusted).await??;
    ensure!(
        error
            == format!(
                "cannot connect to {url}: its certificate is not signed by a trusted authority"
            ),
        "{error}"
    );
    let error = refusal(builder().ca_certificate(&*authority.pem)).await??;
    ensure!(
        error.starts_with(&format!("cannot connect to {url}: ")),
        "{error}"
    );
    ensure!(error.contains(SERVER_NAME), "{error}");
    let unidentified = anonymous()
        .ca_certificate(&*authority.pem)
        .server_name(SERVER_NAME);
    refusal(unidentified).await??;
    Ok(())
}

/// The programs of the binary, with the flags for TLS.
async fn programs_use_tls(target: Target) -> Result<()> {
    let authority = Authority::new()?;
    let dir = tempfile::tempdir()?;
    let (_cluster, url) = start_with_tls(target, &authority, "127.0.0.1", dir.path()).await?;
    let (certificate, key) = authority.sign("client")?;
    let file = |flag: &str, pem: &str| {
        let path = dir.path().join(flag);
        fs::write(&path, pem)?;
        anyhow::Ok(format!("--{flag}={}", path.display()))
    };
    let endpoints = format!("--endpoints={url}");
    let cacert = file("cacert", &authority.pem)?;
    let (cert, key) = (file("cert", &certificate)?, file("key", &key)?);
    let secured = [&*endpoints, &*cacert, &*cert, &*key];
    let program = Tool::new(Target::Catena.program()?);
    let run = |words: &[&str], flags: &[&str]| program.run(&[words, flags].concat());

    run(&["etcdctl", "put", "k", "v"], &secured)?.ok()?;
    let error = run(&["etcdctl", "get", "k"], &[&endpoints, &cacert])?.err()?;
    ensure!(!error.contains("\nv\n"), "{error}");
    let error = run(&["etcdctl", "get", "k"], &[&endpoints, &cacert, &cert])?.err()?;
    ensure!(
        error.contains("--cert and --key belong together"),
        "{error}"
    );

    let database = format!(
        "--user-database=sqlite:{}",
        dir.path().join("users.db").display()
    );
    let service = ["--user-listen=127.0.0.1:0", &database];
    let checked = run(&["doctor", "user"], &[&service[..], &secured].concat())?;
    ensure!(
        checked.stdout.contains("serves linearizable reads"),
        "{checked:?}"
    );
    let _running = program.spawn(&[&["run", "user"], &service[..], &secured].concat())?;
    wait_until("the service is registered", STEP_TIMEOUT, async || {
        let listed = run(&["ctl", "svc", "ls", "user"], &secured).ok()?;
        listed.stdout.contains("up, weight 100").then_some(())
    })
    .await
}

/// Starts a member with the user `root`, whose password is `p@ss`. Tokens that are not used expire
/// after a second.
async fn start_with_user(target: Target) -> Result<Cluster> {
    let setup = Setup::new(target, 1).flags(&["--auth-token-ttl=1", "--bcrypt-cost=4"]);
    let cluster = Cluster::start(setup).await?;
    enable_authentication(&cluster).await?;
    Ok(cluster)
}

async fn password_is_exchanged_for_a_token(target: Target) -> Result<()> {
    let cluster = start_with_user(target).await?;
    let endpoint = cluster.endpoints();
    let with_login = |login: &str| endpoint.replace("//", &format!("//{login}@"));
    let write = async |builder: RemoteBuilder| {
        let remote = builder.connect()?;
        remote.put(request::put("k", "v")).await.map(drop)
    };
    write(Remote::builder(&[&endpoint]).user("root", "p@ss")).await?;
    write(Remote::builder(&[with_login("root:p%40ss")])).await?;
    write(Remote::builder(&[with_login("root:wrong")]).user("root", "p@ss")).await?;

    for (builder, refusal) in [
        (Remote::builder(&[&endpoint]), errors::USER_EMPTY),
        (
            Remote::builder(&[&endpoint]).user("root", "wrong"),
            errors::AUTH_FAILED,
        ),
        (
            Remote::builder(&[with_login("root:wrong")]),
            errors::AUTH_FAILED,
        ),
    ] {
        let result = write(builder).await;
        ensure!(result == Err(refusal.into()), "{result:?}");
    }
    Ok(())
}

async fn doctor_reports_a_wrong_password(target: Target) -> Result<()> {
    let cluster = start_with_user(target).await?;
    let dir = tempfile::tempdir()?;
    let database = format!(
        "--user-database=sqlite:{}",
        dir.path().join("users.db").display()
    );

    let program = Tool::new(Target::Catena.program()?);
    let check = |login: &str| {
        let endpoints = cluster.endpoints().replace("//", &format!("//{login}@"));
        let endpoints = format!("--endpoints={endpoints}");
        let listen = "--user-listen=127.0.0.1:0";
        program.run(&["doctor", "user", listen, &database, &endpoints])
    };
    check("root:p%40ss")?.ok()?;

    let error = check("root:wrong")?.err()?;
    ensure!(error.contains(errors::AUTH_FAILED.text), "{error}");
    Ok(())
}

/// Waits until a new token has expired, and with it all that were last used before.
async fn wait_for_expiry_of_tokens(cluster: &Cluster) -> Result<()> {
    let login = AuthenticateRequest {
        name: "root".to_owned(),
        password: "p@ss".to_owned(),
    };
    let token = cluster.client(0)?.auth().authenticate(login).await?;
    let remote = Remote::builder(&[cluster.endpoints()]).connect()?;
    let remote = remote.with_token(&token.into_inner().token)?;
    wait_until("the token expires", STEP_TIMEOUT, async || {
        // Each use renews the token. etcd looks for expired tokens once a second.
        sleep(Duration::from_millis(2500)).await;
        let error = remote.range(request::get("k")).await.err()?;
        error.is(errors::INVALID_AUTH_TOKEN).then_some(())
    })
    .await
}

async fn refused_tokens_are_renewed(target: Target) -> Result<()> {
    let mut cluster = start_with_user(target).await?;
    let remote = Remote::builder(&[cluster.endpoints()])
        .user("root", "p@ss")
        .connect()?;
    let mut watcher = remote.watch(request::watch("k")).await?;
    let lease = LeaseGrantRequest { ttl: 60, id: 0 };
    let lease = remote.lease_grant(lease).await?.id;
    wait_for_expiry_of_tokens(&cluster).await?;
    remote.put(request::put("k", "1")).await?;
    ensure!(remote.lease_renew(lease).await?.ttl == 60);

    // A new password makes the tokens invalid, even if it is the same, so the watch resumes with a
    // new one.
    let password = AuthUserChangePasswordRequest {
        name: "root".to_owned(),
        password: "p@ss".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    remote
        .call(Retry::IfUnsent, password, |channel, request| async move {
            AuthClient::new(channel).user_change_password(request).await
        })
        .await?;
    let mut resumptions = watcher.resumptions();
    cluster.members[0].kill()?;
    cluster.start_all().await?;
    timeout(STEP_TIMEOUT, resumptions.wait_for(|count| *count > 0)).await??;
    remote.put(request::put("k", "2")).await?;
    for value in ["1", "2"] {
        let response = timeout(STEP_TIMEOUT, watcher.next()).await??;
        let kv = response.events.first().and_then(catena_api::Event::kv);
        ensure!(kv.context("no event")?.value() == value);
    }

    let unknown = Remote::connect(&[cluster.endpoints()], Options::default())?.with_token("x.1")?;
    let result = unknown.put(request::put("k", "3")).await;
    ensure!(
        result == Err(Error::from(errors::INVALID_AUTH_TOKEN)),
        "{result:?}"
    );
    Ok(())
}
