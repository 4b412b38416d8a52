//! Clients of a member with TLS.

use std::fs;

use anyhow::{Result, bail, ensure};
use framework::{Authority, Target, Tool, case, free_port};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    Case,
    store::{HOSTS, LATEST, Store, eventually, https, presenting},
};
use crate::{EVERY, fixture::Etcdctl};

pub(super) const CASES: &[Case] = &[
    case!(stalled_handshakes_are_closed_and_block_nobody),
    case!(every_etcdctl_connects),
    case!(refused_clients_are_logged_with_address_and_cause),
    case!(refused_client_learns_the_cause),
    case!(every_port_serves_http_only_with_a_certificate),
    case!(files_are_reloaded_without_a_restart),
    case!(unix_socket_uses_tls),
    case!(embedded_member_serves_services_and_the_doctor),
];

async fn stalled_handshakes_are_closed_and_block_nobody(store: &mut Store) -> Result<()> {
    store.secure();
    store.start().await?;

    let member = &store.cluster.members[0];
    let peer = member.peer_url().replace("http://", "");
    let mut stalled = Vec::new();
    for (address, count) in [(member.address(), 200), (peer, 20)] {
        for number in 0..count {
            let mut stream = TcpStream::connect(&address).await?;
            // Half of them send the start of a ClientHello.
            let start: &[u8] = if number % 2 == 0 {
                b"\x16\x03\x01\x02\x00\x01"
            } else {
                b""
            };
            stream.write_all(start).await?;
            stalled.push(stream);
        }
    }

    // One handshake after the other would take over half an hour.
    eventually(&store.etcdctl(LATEST, 0)?, &["put", "k", "v"]).await?;
    for mut stream in stalled {
        ensure!(matches!(stream.read(&mut [0]).await, Ok(0) | Err(_)));
    }

    for port in ["on client endpoint", "on peer endpoint"] {
        store
            .logged(0, &[port, "was not completed in time"])
            .await?;
    }
    Ok(())
}

async fn every_etcdctl_connects(store: &mut Store) -> Result<()> {
    store.secure();
    store.start().await?;
    for program in EVERY {
        let (etcdctl, value) = (store.etcdctl(*program, 0)?, format!("{program:?}"));
        eventually(&etcdctl, &["put", "k", &value]).await?;
        ensure!(eventually(&etcdctl, &["get", "k"]).await? == format!("k\n{value}\n"));
    }

    let (etcdctl, url) = (store.etcdctl(Etcdctl::Catena, 0)?, store.url(0));
    let mirror = etcdctl.spawn(&[
        "make-mirror",
        "--dial-timeout=90s",
        "--command-timeout=90s",
        "--prefix=k",
        "--dest-prefix=copy",
        &format!("--dest-cacert={}", store.authority.path("ca.pem")),
        &format!("--dest-cert={}", store.client.certificate),
        &format!("--dest-key={}", store.client.key),
        &url,
    ])?;

    let watch = etcdctl.spawn(&[
        "watch",
        "--dial-timeout=90s",
        "--command-timeout=90s",
        "--rev=1",
        "copy",
    ])?;
    let copied = watch.wait_for_output("copy\nCatena").await;
    ensure!(copied.is_ok(), "{copied:?}: {}", mirror.output());
    Ok(())
}

async fn refused_clients_are_logged_with_address_and_cause(store: &mut Store) -> Result<()> {
    store.secure();
    let list = format!(
        "--client-crl-file={}",
        store.authority.revoke(&["revoked"])?
    );
    store.add_flags(&[
        &list,
        "--client-cert-allowed-hostname=other.test,client.test",
    ]);
    store.start().await?;

    let (anonymous, other) = (store.anonymous(LATEST, 0)?, Authority::new("other")?);
    store.refuses(&anonymous, "sent no certificate").await?;
    let plain = LATEST.tool(&store.cluster.members[0].endpoint())?;
    store.refuses(&plain, "does not use TLS").await?;

    for (pair, cause) in [
        (
            other.issue("client", &["client.test"])?,
            "not signed by a trusted authority",
        ),
        (
            store.authority.issue("revoked", &["client.test"])?,
            "is revoked",
        ),
        (
            store.authority.issue("client.test", &[])?,
            "none of the allowed names",
        ),
    ] {
        store
            .refuses(&presenting(anonymous.clone(), &pair), cause)
            .await?;
    }
    Ok(())
}

async fn refused_client_learns_the_cause(store: &mut Store) -> Result<()> {
    store.secure();
    store.start().await?;
    let anonymous = store.anonymous(Etcdctl::Catena, 0)?;
    // On a busy machine, the time can end before the first handshake.
    for timeout in ["500ms", "5s", "60s"] {
        let refusal = anonymous.run(&["--command-timeout", timeout, "put", "k", "v"])?;
        let refusal = refusal.err()?;
        ensure!(refusal.contains("context deadline exceeded"), "{refusal}");
        if refusal.contains("the server requires a client certificate") {
            return Ok(());
        }
    }
    bail!("etcdctl did not name the cause")
}

async fn every_port_serves_http_only_with_a_certificate(store: &mut Store) -> Result<()> {
    store.secure();
    let [metrics, http] = [(); 2].map(|()| format!("https://127.0.0.1:{}", free_port()));
    store.add_flags(&[
        &format!("--listen-metrics-urls={metrics}"),
        "--tls-min-version=TLS1.3",
    ]);

    let anonymous = Tool::new("curl".into())
        .leading_arg("--fail")
        .default_flag("--noproxy", "*");
    let anonymous = anonymous.default_flag("--cacert", &store.authority.path("ca.pem"));
    let curl = presenting(anonymous.clone(), &store.client);
    let check = async |url: &str| {
        let url = format!("{url}/health");
        for (flag, version) in [("--http1.1", "1.1"), ("--http2", "2")] {
            let output = eventually(&curl, &[flag, "-w", " %{http_version}", &url]).await?;
            ensure!(output.contains(r#""health":"true""#), "{output}");
            ensure!(output.ends_with(&format!(" {version}")), "{output}");
        }
        anonymous.run(&[&url])?.err()?;
        curl.run(&["--tls-max", "1.2", &url])?.err()
    };

    store.start().await?;
    check(&store.url(0)).await?;
    check(&metrics).await?;
    store.cluster.members[0].kill()?;
    store.add_flags(&[&format!("--listen-client-http-urls={http}")]);
    store.start().await?;
    check(&http).await.map(drop)
}

async fn files_are_reloaded_without_a_restart(store: &mut Store) -> Result<()> {
    store.secure();
    let trusted = fs::read_to_string(store.authority.path("ca.pem"))?;
    store.add_flags(&[&format!(
        "--client-crl-file={}",
        store.authority.revoke(&[])?
    )]);
    store.start().await?;
    let old = presenting(
        store.anonymous(LATEST, 0)?,
        &store.authority.issue("old", &[])?,
    );
    eventually(&old, &["put", "k", "1"]).await?;
    store.authority.revoke(&["old"])?;
    store.refuses(&old, "is revoked").await?;

    // Replaces the authority, as the manual describes it.
    let new = Authority::new("new")?;
    let (old, new_ca) = (
        store.etcdctl(LATEST, 0)?,
        fs::read_to_string(new.path("ca.pem"))?,
    );
    store.authority.write("ca.pem", &(trusted + &new_ca))?;
    let renewed = new.issue("member", HOSTS)?;
    store
        .authority
        .write("member.pem", &fs::read_to_string(renewed.certificate)?)?;
    // The key is still the old one, so the old certificate stays in use.
    eventually(&old, &["put", "k", "2"]).await?;
    store
        .authority
        .write("member.key", &fs::read_to_string(renewed.key)?)?;
    store.authority.write("ca.pem", &new_ca)?;
    store.client = new.issue("client", &[])?;
    store
        .refuses(&old, "not signed by a trusted authority")
        .await
}

async fn unix_socket_uses_tls(store: &mut Store) -> Result<()> {
    store.use_certificates();
    let url = format!("unixs://{}", store.authority.path("localhost:1"));
    store.add_flags(&[&format!("--listen-client-urls={url}")]);
    store.spawn()?;
    for program in [LATEST, Etcdctl::Catena] {
        let etcdctl = store.etcdctl(program, 0)?;
        eventually(&etcdctl, &["--endpoints", &url, "put", "k", "v"]).await?;
    }
    Ok(())
}

#[expect(
    clippy::needless_pass_by_ref_mut,
    reason = "all cases have one signature"
)]
async fn embedded_member_serves_services_and_the_doctor(store: &mut Store) -> Result<()> {
    let catena = Tool::new(Target::Catena.program()?);
    let (member, url) = (&store.cluster.members[0], store.url(0));
    let mut flags = vec![
        "gateway".to_owned(),
        format!("--gateway-listen=127.0.0.1:{}", free_port()),
        "--registry=embedded".to_owned(),
        format!("--data-dir={}", store.authority.path("data")),
        format!("--initial-cluster=default={}", https(&member.peer_url())),
        "--peer-auto-tls".to_owned(),
        format!("--listen-client-urls={url}"),
        format!("--trusted-ca-file={}", store.authority.path("ca.pem")),
        format!("--cert-file={}", store.member.certificate),
        format!("--key-file={}", store.client.key),
    ];
    let report = catena.clone().leading_arg("doctor").run(&flags)?.err()?;
    ensure!(
        report.contains("is not the key of the certificate"),
        "{report}"
    );
    flags.pop();
    flags.push(format!("--key-file={}", store.member.key));
    let running = catena.clone().leading_arg("run").spawn(&flags)?;
    let members = eventually(&store.etcdctl(LATEST, 0)?, &["member", "list"]).await;
    let has_url = members.as_ref().is_ok_and(|members| members.contains(&url));
    ensure!(has_url, "{members:?}: {}", running.output());

    let doctor = presenting(catena.leading_arg("doctor"), &store.client);
    let doctor = doctor.default_flag("--cacert", &store.authority.path("ca.pem"));
    let listen = format!("--gateway-listen=127.0.0.1:{}", free_port());
    let flags = ["gateway", &listen, "--registry=etcd", "--endpoints", &url];
    let report = eventually(&doctor, &flags).await?;
    ensure!(report.contains("serves linearizable reads"), "{report}");
    Ok(())
}
