//! Certificates from files and from ACME, and the port for plain HTTP.

use std::path::Path;

use anyhow::{Result, ensure};
use framework::{Tool, case, catena_binary, free_port};
use rustix::process::Signal;

use super::{
    curl, curl_until, etcdctl,
    pebble::{Options, Pebble, self_signed},
    publish,
};
use crate::{Case, fixture::Chain, poll};

const BINDING_KEY: &str = "0123456789abcdef0123456789abcdef0123456789ab_-yz";

pub(crate) const CASES: &[Case] = &[
    case!(an_order_outlives_its_gateway_and_a_failing_renewal_alerts),
    case!(clients_get_the_certificate_of_their_host),
];

async fn an_order_outlives_its_gateway_and_a_failing_renewal_alerts(
    chain: &mut Chain,
) -> Result<()> {
    let (dir, plain, keys) = (
        chain.path(""),
        [free_port(), free_port()],
        chain.path("keys"),
    );
    let pebble = Pebble::start(Options {
        dir: Path::new(&dir),
        host: "127.0.0.1",
        dns_port: free_port(),
        challenge_port: plain[1],
        lifetime_seconds: 45,
        binding_key: Some(BINDING_KEY),
    });
    let pebble = pebble.await?;
    Tool::new(catena_binary().to_owned())
        .run(&["ctl", "config", "key", &keys])?
        .ok()?;
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.set("collector-resolution", "1s");
    chain.add("collector", &["collector"])?;
    chain.set("config-keys", &keys);
    chain.set("gateway-built-in", "none");
    chain.set("gateway-acme", &pebble.directory);
    chain.set("gateway-acme-ca", &chain.path("pebble.pem"));
    std::fs::write(chain.path("eab"), format!("team:{BINDING_KEY}\r\n"))?;
    chain.set("gateway-acme-eab", &chain.path("eab"));
    chain.set("gateway-acme-email", "admin@example.com");

    for (name, port) in ["first", "second"].into_iter().zip(plain) {
        chain.gateway.address = format!("127.0.0.1:{}", free_port());
        chain.set("gateway-redirect-listen", &format!("127.0.0.1:{port}"));
        chain.add(name, &["gateway"])?;
        curl_until(&format!("127.0.0.1:{port}/readyz"), " 200").await?;
    }
    // The first gateway places the order. The second answers its challenge, and finishes it.
    chain.process("second")?.signal(Signal::STOP)?;
    publish(
        chain,
        "{ host: shop.test, path: /, status: 200, body: open }",
    )
    .await?;
    pebble.process.wait_for_output("POST /chalZ").await?;
    chain.kill("first")?;
    chain.process("second")?.signal(Signal::CONT)?;
    let request = |gateway: &str| {
        format!("--cacert {dir}root.pem --connect-to ::{gateway} -w %{{certs}} https://shop.test/")
    };
    let second = request(&chain.gateway.address);
    let serial = |response: String| {
        response
            .lines()
            .find(|line| line.starts_with("Serial"))
            .map(str::to_owned)
    };
    let original = serial(curl_until(&second, "open").await?);
    ensure!(pebble.orders() == 1, "{}", pebble.process.output());
    let stored = etcdctl(chain, "get --prefix /acme/").await?;
    ensure!(
        stored.contains("CERTIFICATE") && !stored.contains("PRIVATE KEY"),
        "{stored}"
    );

    chain.start("first")?;
    for request in [second, request(chain.address("first", "gateway"))] {
        let is_renewed = async || (serial(curl(&request).ok()?) != original).then_some(());
        poll("the certificate is renewed", is_renewed).await?;
    }
    drop(pebble);
    chain
        .ctl_until("alerts", |lines| lines.concat().contains("acme:shop.test"))
        .await
        .map(drop)
}

async fn clients_get_the_certificate_of_their_host(chain: &mut Chain) -> Result<()> {
    let (plain, mut flags) = (
        format!("127.0.0.1:{}", free_port()),
        vec!["--insecure".to_owned()],
    );
    for (name, host) in [
        ("default", "127.0.0.1"),
        ("wildcard", "*.shop.test"),
        ("exact", "api.shop.test"),
    ] {
        let path = chain.path(name);
        self_signed(Path::new(&path), host)?;
        flags.extend([
            format!("--gateway-tls-cert={path}.pem"),
            format!("--gateway-tls-key={path}.key"),
        ]);
    }

    chain.set("gateway-redirect-listen", &plain);
    chain.add_with(
        "gateway",
        &["gateway"],
        &Vec::from_iter(flags.iter().map(String::as_str)),
    )?;

    let address = &chain.gateway.address;
    for (name, host) in [
        ("default", "127.0.0.1"),
        ("wildcard", "www.shop.test"),
        ("exact", "API.shop.test."),
    ] {
        let request = format!(
            "--cacert {}.pem --connect-to ::{address} https://{host}/ping",
            chain.path(name)
        );
        curl_until(&request, "pong").await?;
    }

    curl_until(
        &format!("{plain}/a?b"),
        &format!("location: https://{address}/a?b"),
    )
    .await?;

    let response = curl(&format!("-d x -H host:shop.test {plain}/metrics"))?;
    ensure!(
        response.contains(" 308") && response.contains("location: https://shop.test/metrics"),
        "{response}"
    );
    Ok(())
}
