//! The steps of `docs/gateway/site.md`, with Pebble in place of Let's Encrypt, and a browser as the client.

use std::{fs, io::Write};

use anyhow::{Context, Result, ensure};
use framework::programs::Nginx;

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

    no_management_answers_through_nginx(site).await?;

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

/// G8. A plain `proxy_pass` adds no header, and the requests even have an administrator's token.
async fn no_management_answers_through_nginx(site: &Site) -> Result<()> {
    let upstream = format!(
        "location / {{ proxy_pass https://{}; proxy_set_header Host $host; \
         proxy_ssl_server_name on; proxy_ssl_name $host; }}",
        address(1)
    );
    let nginx = Nginx::start(&Nginx::find()?, &upstream).await?;
    let token = site.succeeds("catena ctl auth token root --scope admin,metrics")?;
    let curl = format!(
        "curl -sS -w '\\n%{{http_code}}' --oauth2-bearer {}",
        token.trim()
    );
    let visit = |host: &str, path: &str, flags: &str| {
        site.succeeds(&format!(
            "{curl} -H host:{host} {flags} 'http://{}{path}'",
            nginx.address()
        ))
    };

    let products = visit("api.example.com", "/products", "")?;
    ensure!(products.contains("coffee"), "{products}");
    let page = visit("shop.example.com", "/cart", "")?;
    ensure!(page.ends_with("\n200"), "{page}");

    let routes = "/v1/config/default/gateway/routes.yaml";
    let publish = r#"-X PUT -H 'if-match: *' --json '{"content":"gateway: {routes: []}"}'"#;
    for (path, flags, on_admin_port) in [
        (routes, "", Some("shop.example.com")),
        (routes, publish, None),
        ("/v1/prometheus/targets", "", Some("catalog")),
        ("/metrics", "", Some("catena_requests_total")),
        (
            "/nacos/v1/cs/configs?dataId=routes.yaml&group=gateway",
            "",
            None,
        ),
    ] {
        let response = visit("api.example.com", path, flags)?;
        ensure!(response.ends_with("\n404"), "{path}: {response}");

        // The application's own page answers the paths that it does not know.
        let response = visit("shop.example.com", path, flags)?;
        let is_refused = response.ends_with("\n404") || response.ends_with("\n405");
        ensure!(is_refused || response == page, "{path}: {response}");

        if let Some(text) = on_admin_port {
            let direct =
                format!("--cacert catena-cluster/admin/ca.pem https://10.0.0.1:1943{path}");
            site.wait_for_text(&format!("{curl} {direct}"), text)
                .await?;
            site.prints(&format!("curl -sS {direct}"), "TOKEN_MISSING")?;
        }
    }
    Ok(())
}
