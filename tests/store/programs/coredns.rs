//! CoreDNS, whose plugin `etcd` reads records over gRPC.

use std::{fs, net::Ipv4Addr, process::Command, time::Duration};

use anyhow::{Context, Result};
use framework::{
    Tool, free_port,
    programs::{MissingProgram, install_once, run_install_command},
    wait_until,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{STEP_TIMEOUT, store::Store};

const PACKAGE: &str = "coredns=1.8.4";

/// Time limit of one query. CoreDNS waits up to 5 s for the store.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn coredns_resolves_after_the_leader_is_lost(store: &mut Store) -> Result<()> {
    // CoreDNS also needs the port for UDP.
    let mut ports = std::iter::repeat_with(free_port);
    let port = ports.find(|port| std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
    let port = port.context("a free port")?;
    let corefile = store.dir.path().join("Corefile");
    fs::write(&corefile, configuration(store, port))?;

    let coredns = install()?.spawn(&["-conf".as_ref(), corefile.as_os_str()])?;
    let steps = async {
        publish_and_resolve(store, port, Ipv4Addr::new(192, 0, 2, 1)).await?;
        store.kill_leader().await?;
        publish_and_resolve(store, port, Ipv4Addr::new(192, 0, 2, 2)).await
    };
    steps
        .await
        .with_context(|| format!("CoreDNS printed: {}", coredns.output()))
}

fn install() -> Result<Tool, MissingProgram> {
    let dir = install_once("coredns", PACKAGE.as_bytes(), |dir| {
        let mut micromamba = Command::new("micromamba");
        micromamba
            .args(["create", "--yes", "--channel", "conda-forge", "--prefix"])
            .arg(dir.join("env"))
            .arg(PACKAGE);
        run_install_command(micromamba, "micromamba")
    });
    let dir = dir.map_err(|error| MissingProgram::new(PACKAGE, error))?;
    Ok(Tool::new(dir.join("env/bin/coredns")))
}

fn configuration(store: &Store, port: u16) -> String {
    let mut etcd = format!("endpoint {}\n", store.urls.join(" "));
    if let Some(c) = &store.credentials {
        etcd += &format!("credentials {} {}\n", c.user, c.password);
        etcd += &format!(
            "tls {} {} {}\n",
            c.certificate_file, c.key_file, c.authority_file
        );
    }
    format!("shop.test:{port} {{\nbind 127.0.0.1\nerrors\netcd {{\n{etcd}}}\n}}\n")
}

/// Sets the address of `www.shop.test` in the store, and waits until CoreDNS returns it.
async fn publish_and_resolve(store: &Store, port: u16, address: Ipv4Addr) -> Result<()> {
    let record = format!(r#"{{"host":"{address}"}}"#);
    store
        .run_etcdctl(&["put", "/skydns/test/shop/www", &record])
        .await?;
    wait_until(
        &format!("the address {address}"),
        STEP_TIMEOUT,
        async || {
            let response = timeout(QUERY_TIMEOUT, query(port)).await.ok()?.ok()?;
            // The only answer is the last record, and ends with the address.
            response.ends_with(&address.octets()).then_some(())
        },
    )
    .await
}

/// Asks for the record A of `www.shop.test`, over TCP (RFC 1035, section 4).
async fn query(port: u16) -> Result<Vec<u8>> {
    let header = [0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let query = [&header[..], b"\x03www\x04shop\x04test\0\0\x01\0\x01"].concat();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream.write_u16(query.len().try_into()?).await?;
    stream.write_all(&query).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}
