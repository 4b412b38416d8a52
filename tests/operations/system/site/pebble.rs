//! [`Pebble`]: the CA that Let's Encrypt provides for tests, with a DNS server of its own.

use std::{fs, path::Path};

use anyhow::Result;
use framework::{RunningTool, free_port};
use serde_json::json;

use super::{curl_until, program};

pub(crate) struct Pebble {
    pub(crate) directory: String,
    pub(crate) process: RunningTool,
    dns_management: String,
    _dns: RunningTool,
}

pub(crate) struct Options<'a> {
    /// Gets `pebble.pem`, which verifies the server, and `root.pem`, which verifies what it issues.
    pub(crate) dir: &'a Path,
    pub(crate) host: &'a str,
    pub(crate) dns_port: u16,
    pub(crate) challenge_port: u16,
    pub(crate) lifetime_seconds: u32,
    /// The key with the id `team`, if the CA requires external account binding.
    pub(crate) binding_key: Option<&'a str>,
}

/// Writes a self-signed certificate to `{path}.pem`, and its key to `{path}.key`.
pub(super) fn self_signed(path: &Path, host: &str) -> Result<()> {
    let certified = rcgen::generate_simple_self_signed([host.to_owned()])?;
    fs::write(path.with_extension("pem"), certified.cert.pem())?;
    Ok(fs::write(
        path.with_extension("key"),
        certified.signing_key.serialize_pem(),
    )?)
}

impl Pebble {
    /// All names resolve to 127.0.0.1.
    pub(crate) async fn start(options: Options<'_>) -> Result<Self> {
        let Options { dir, host, .. } = options;
        let [listen, management, dns_management] =
            [(); 3].map(|()| format!("{host}:{}", free_port()));
        let dns = format!("127.0.0.1:{}", options.dns_port);
        let flags = format!(
            "-dns01={dns} -management={dns_management} -http01= -https01= -tlsalpn01= -defaultIPv6="
        );
        let _dns = program("pebble-challtestsrv")?.spawn(&Vec::from_iter(flags.split(' ')))?;
        self_signed(&dir.join("pebble"), host)?;

        let settings = json!({"pebble": {
            "listenAddress": listen, "managementListenAddress": management, "httpPort": options.challenge_port,
            "certificate": dir.join("pebble.pem"), "privateKey": dir.join("pebble.key"),
            "certificateValidityPeriod": options.lifetime_seconds,
            "externalAccountBindingRequired": options.binding_key.is_some(),
            "externalAccountMACKeys": options.binding_key.map(|key| json!({"team": key})),
        }});
        let file = dir.join("pebble.json").display().to_string();
        fs::write(&file, settings.to_string())?;

        let pebble = program("pebble")?
            .env("PEBBLE_VA_NOSLEEP", "1")
            .env("PEBBLE_WFE_NONCEREJECT", "0");
        let process = pebble.spawn(&["-config", &file, "-dnsserver", &dns])?;

        let root = curl_until(&format!("-k https://{management}/roots/0"), "BEGIN").await?;
        fs::write(dir.join("root.pem"), root)?;
        curl_until(&dns_management, "HTTP/").await?;
        Ok(Self {
            directory: format!("https://{listen}/dir"),
            process,
            dns_management,
            _dns,
        })
    }

    pub(crate) fn resolve(&self, host: &str, addresses: &[String]) -> Result<()> {
        let record = json!({"host": host, "addresses": addresses});
        super::curl(&format!("-f -d {record} {}/add-a", self.dns_management)).map(drop)
    }

    pub(crate) fn orders(&self) -> usize {
        self.process.output().matches("Added order").count()
    }
}
