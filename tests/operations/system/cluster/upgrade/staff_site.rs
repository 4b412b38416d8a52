//! A site behind the real oauth2-proxy, whose routes have a hole that the previous release accepts.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use axum::{Router, http::HeaderMap};
use tokio::net::TcpListener;

use super::{
    super::site::{CURL, Site},
    HOSTS,
};
use crate::network::CLIENT;

const APPLICATION_PORT: u16 = 9096;

/// To be appended to `auth.yaml`, so that oauth2-proxy alone decides.
pub(super) const ACCESS_RULES: &str = r#"  access:
    - { path: "/staff/{*rest}", public: true }
    - { path: "/oauth2/{*rest}", public: true }
"#;

/// `/staff/payroll/2027` escapes this restriction.
const PATH_WITH_HOLE: &str = "/staff/payroll";

const CORRECTED_PATH: &str = "/staff/payroll/{*rest}";

/// The user `ann` with the password `secret`.
const PASSWORDS: &str = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n";

/// Starts the application, and oauth2-proxy beside each gateway. Then logs in, and keeps the cookie.
pub(super) async fn start(site: &Site, oauth2_proxy: &Path) -> Result<()> {
    site.network.spawn_task("c", async {
        let listener = TcpListener::bind((CLIENT, APPLICATION_PORT)).await?;
        Ok(axum::serve(listener, Router::new().fallback(greet)).await?)
    })?;

    // The provider is never asked, because the user logs in with a password.
    fs::write(site.path("passwords"), PASSWORDS)?;
    for host in HOSTS {
        site.succeeds(&format!(
            "ssh root@{host} '{}' --provider github --client-id app --client-secret secret \\
                --email-domain example.com --htpasswd-file $SITE/passwords --reverse-proxy \\
                --set-xauthrequest --cookie-secret 0123456789abcdef0123456789abcdef \\
                >{host}.login.out 2>&1 &",
            oauth2_proxy.display()
        ))?;
    }

    publish_routes(site, PATH_WITH_HOLE)?;
    site.wait_for_success(&format!(
        "{CURL} --cookie-jar cookies -d username=ann -d password=secret \\
            https://10.0.0.1:8080/oauth2/sign_in && grep oauth2_proxy cookies"
    ))
    .await?;
    site.succeeds(r#"awk '/oauth2_proxy/ { print $6 "=" $7 }' cookies >cookie"#)?;
    Ok(())
}

async fn greet(headers: HeaderMap) -> String {
    format!("hello, {:?}\n", headers.get("x-auth-request-user"))
}

fn publish_routes(site: &Site, restricted_path: &str) -> Result<()> {
    let application = format!("http://{CLIENT}:{APPLICATION_PORT}");
    let routes = format!(
        r#"gateway:
  routes:
    - {{ path: /shop, service: shop }}
    - {{ path: "/oauth2/{{*rest}}", url: "http://127.0.0.1:4180" }}
    - path: /staff/{{*rest}}
      url: {application}
      auth-request: &login
        url: http://127.0.0.1:4180/oauth2/auth
        headers: [x-auth-request-user]
    - path: {restricted_path}
      url: {application}
      auth-request: *login
      allow: [10.9.0.0/16]
"#
    );
    fs::write(site.path("routes.yaml"), routes)?;
    site.succeeds("catena ctl config put gateway routes.yaml routes.yaml")?;
    Ok(())
}

/// The first step of the upgrade: `doctor` of the new release names the hole, until it is corrected.
pub(super) fn correct_hole(site: &Site, new: &Path) -> Result<()> {
    let doctor = format!("'{}' doctor", new.display());
    site.prints(&doctor, CORRECTED_PATH)?;

    publish_routes(site, CORRECTED_PATH)?;
    let report = site.run(&doctor)?.stdout;
    ensure!(!report.contains(PATH_WITH_HOLE), "{report}");
    Ok(())
}

/// The cookie is from before the upgrade.
pub(super) fn still_works(site: &Site) -> Result<()> {
    for host in HOSTS {
        let page = format!("{CURL} -H 'x-auth-request-user: boss' https://{host}:8080/staff");
        let with_cookie = "--cookie \"$(cat cookie)\"";
        site.prints(&format!("{page}/news {with_cookie}"), r#""ann""#)?;
        site.prints(&format!("{page}/news"), "error: 401")?;
        site.prints(&format!("{page}/payroll/2027 {with_cookie}"), "error: 403")?;
    }
    Ok(())
}
