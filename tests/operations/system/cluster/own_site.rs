//! The steps of `docs/gateway/site.md`, with Pebble in place of Let's Encrypt, and a browser as the client.

use std::{fs, io::Write};

use anyhow::{Context, Result, ensure};

use super::site::{Site, blocks_of};
use crate::{
    console::install::script_command,
    network::{CLIENT, address},
    site::pebble::{Options, Pebble},
};

const PAGE: &str = include_str!("../../../../docs/gateway/site.md");

/// Runs a command with Pebble's DNS server and root certificate.
const AS_VISITOR: &str = r#"CURL_CA_BUNDLE=root.pem unshare -m sh -ec 'mount --bind resolv.conf /etc/resolv.conf; exec "$@"' sh"#;

fn blocks<const N: usize>(heading: &str) -> Result<[&'static str; N]> {
    blocks_of(PAGE, heading)?
        .try_into()
        .ok()
        .context("the page has changed")
}

pub(super) async fn follow(site: &Site) -> Result<()> {
    let dir = site.path("");
    let pebble = Pebble::start(Options {
        dir: &dir,
        host: CLIENT,
        dns_port: 53,
        challenge_port: 80,
        lifetime_seconds: 90 * 86_400,
        binding_key: None,
    });
    let pebble = pebble.await?;
    for host in ["shop.example.com", "api.example.com"] {
        pebble.resolve(host, &[1, 2, 3].map(address))?;
    }
    let append = |file: &str, text: &str| {
        fs::File::options()
            .create(true)
            .append(true)
            .open(site.path(file))?
            .write_all(text.as_bytes())
    };
    append("resolv.conf", "nameserver 127.0.0.1\n")?;
    let root = framework::root().display().to_string();
    site.run(&format!("go build -trimpath -o catalog '{root}/docs/examples/go/site/main.go'; cp catalog user; cp -r '{root}/tests/operations/system/site/dist' ."))?.ok()?;
    // The machines share one disk.
    let www = site.path("10.0.0.1/opt/www").display().to_string();
    let authority = format!(
        "\"{}\"\nacme-ca = \"{}pebble.pem\"",
        pebble.directory,
        dir.display()
    );
    let local = |text: &str| {
        text.replace("/opt/www", &www)
            .replace("\"letsencrypt\"", &authority)
    };

    // The site on three machines has the access rules and the routes of the site on one.
    let [single, keys, rules, _processes, routes, commands] = blocks("On one machine")?;
    let [init, settings, start, programs] = blocks("On three machines")?;
    site.run_block(init).await?;
    append("catena-cluster/cluster.toml", &local(settings))?;
    append("catena-cluster/admin/auth.yaml", rules)?;
    site.run_block(start).await?;
    site.run_block(programs).await?;
    append("routes.yaml", &local(routes))?;
    site.run_block(&commands.replace("curl ", &format!("{AS_VISITOR} curl ")))
        .await?;
    for machine in 1..=3 {
        let curl = format!(
            "curl --cacert root.pem --connect-to ::10.0.0.{machine}: https://api.example.com"
        );
        site.wait_for_text(&format!("{curl}/products"), "coffee")
            .await?;
        let api = site
            .wait_for_text(&format!("{curl}/openapi.json"), "/auth/login")
            .await?;
        ensure!(!api.contains("/users") && !api.contains("/orders"), "{api}");
    }
    site.repeat("catena ctl svc ls user", |output| {
        output.stdout.matches(" up").count() == 3
    })
    .await?;

    let output = site.run(&format!("{AS_VISITOR} {}", script_command("own_site.js")?))?;
    ensure!(output.stdout.contains("script: passed"), "{output:?}");
    ensure!(pebble.orders() == 2, "{}", pebble.process.output());
    let logged = r#""user":"alice","host":"api.example.com","method":"GET","path":"/me""#;
    site.wait_for_text("cat */var/lib/catena-member/access.log", logged)
        .await?;

    append("catena.toml", &local(single))?;
    site.run(&format!(
        "env -i PATH=\"$PATH\" sh -ec '{keys}catena config explain catena.toml'"
    ))?
    .ok()
    .map(drop)
}
