//! The TLS flags of a member.

use std::path::{Path, PathBuf};

use catena_server::{MemberTls, ServerConfig, TlsUrls, Url};
use catena_text::MemberUrl;
use catena_tls::{CertificateFault, Identity, Protocols, TlsContext, TlsSettings, TlsVersion};
use tracing::{info, warn};

use super::{
    auto_tls,
    flags::{Flag, Support},
    syntax::ValueKind,
    values::FlagValues,
};
use crate::server::open_ports::is_reachable;

/// Keys of the configuration file that have no flag.
pub(super) static FILE_ONLY_KEYS: [Flag; 2] = [
    Flag {
        name: CLIENT.allowed_common_names,
        kind: ValueKind::Text,
        default: "",
        support: Support::Full,
        about: "",
    },
    // The address of a client is never compared with its certificate.
    Flag {
        name: "client-transport-security.skip-client-san-verification",
        kind: ValueKind::Bool,
        default: "false",
        support: Support::Full,
        about: "",
    },
];

/// The names of the flags for clients or for peers.
#[derive(Debug)]
pub(super) struct FlagNames {
    side: &'static str,
    certificate: &'static str,
    key: &'static str,
    verifies_clients: &'static str,
    authorities: &'static str,
    revocation_list: &'static str,
    pub(super) allowed_common_names: &'static str,
    allowed_hosts: &'static str,
    auto: &'static str,
}

pub(super) const CLIENT: FlagNames = FlagNames {
    side: "client",
    certificate: "cert-file",
    key: "key-file",
    verifies_clients: "client-cert-auth",
    authorities: "trusted-ca-file",
    revocation_list: "client-crl-file",
    allowed_common_names: "client-transport-security.allowed-cn",
    allowed_hosts: "client-cert-allowed-hostname",
    auto: "auto-tls",
};

const PEER: FlagNames = FlagNames {
    side: "peer",
    certificate: "peer-cert-file",
    key: "peer-key-file",
    verifies_clients: "peer-client-cert-auth",
    authorities: "peer-trusted-ca-file",
    revocation_list: "peer-crl-file",
    allowed_common_names: "peer-cert-allowed-cn",
    allowed_hosts: "peer-cert-allowed-hostname",
    auto: "peer-auto-tls",
};

/// The values of the TLS flags. No file is read before [`open`](Self::open).
#[derive(Clone, Debug)]
pub struct TlsFlags {
    /// The URLs that use TLS.
    pub urls: TlsUrls,
    client: Side,
    peer: Side,
    skips_peer_address_check: bool,
    /// Validity of generated certificates.
    years: u64,
    /// The listed cipher suites that are never used.
    legacy_suites: Vec<String>,
}

/// The settings for clients or for peers.
#[derive(Clone, Debug)]
struct Side {
    flags: &'static FlagNames,
    settings: TlsSettings,
    /// Whether a certificate is generated if there is none.
    is_auto: bool,
}

impl Default for TlsFlags {
    fn default() -> Self {
        Self::read(&FlagValues::default()).expect("the defaults are valid")
    }
}

impl TlsFlags {
    /// Checks that the flags fit together. The error is a message for the user.
    pub(super) fn read(values: &FlagValues) -> Result<Self, String> {
        let suites = list(values, "cipher-suites");
        let version = |flag, default| match values.text(flag) {
            "TLS1.2" => TlsVersion::V12,
            "TLS1.3" => TlsVersion::V13,
            _ => default,
        };
        let min = version("tls-min-version", TlsVersion::V12);
        let max = version("tls-max-version", TlsVersion::V13);
        let protocols = Protocols::new(min..=max, &suites);
        let protocols = protocols.map_err(|error| format!("--cipher-suites: {error}"))?;

        let mut urls = TlsUrls::default();
        urls.listen_client = values.sockets("listen-client-urls", true);
        urls.listen_client_http = values.sockets("listen-client-http-urls", true);
        urls.listen_metrics = values.sockets("listen-metrics-urls", true);
        urls.listen_peer = values.sockets("listen-peer-urls", true);

        let mut peer = Side::read(values, &PEER, &protocols)?;
        peer.settings.client_identity =
            identity(values, "peer-client-cert-file", "peer-client-key-file")?;
        peer.settings.trusts_any_server = peer.generates_certificate();

        let is_legacy = |name: &String| Protocols::is_legacy_suite(name);
        let flags = Self {
            urls,
            client: Side::read(values, &CLIENT, &protocols)?,
            peer,
            skips_peer_address_check: values.bool("peer-skip-client-san-verification"),
            years: values.uint("self-signed-cert-validity"),
            legacy_suites: suites.into_iter().filter(is_legacy).collect(),
        };
        flags.check(values).map(|()| flags)
    }

    fn check(&self, values: &FlagValues) -> Result<(), String> {
        let first_tls_url = |flag| values.urls(flag).into_iter().find(|url| url.is_tls);
        for (flag, side) in [
            ("listen-peer-urls", &self.peer),
            ("listen-client-urls", &self.client),
            ("listen-client-http-urls", &self.client),
        ] {
            if let Some(url) = first_tls_url(flag).filter(|_| !side.has_certificate()) {
                let (certificate, key) = (side.flags.certificate, side.flags.key);
                return Err(format!(
                    "TLS key/cert (--{certificate}, --{key}) must be provided for {} url {url} with HTTPS scheme",
                    side.flags.side
                ));
            }
        }
        self.peer.check_authorities(self.urls.listen_peer.iter())?;

        let clients = self.urls.listen_client.iter();
        (self.client).check_authorities(clients.chain(&self.urls.listen_client_http))?;
        if !self.urls.listen_metrics.is_empty() && !self.client.has_certificate() {
            return Err("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url".to_owned());
        }
        if self.peer.generates_certificate() && self.peer.settings.verifies_clients {
            return Err(
                "members cannot verify the certificates of --peer-auto-tls: set --peer-cert-file and --peer-key-file, or remove \
                 --peer-client-cert-auth and --peer-trusted-ca-file"
                    .to_owned(),
            );
        }

        let generates = self.client.generates_certificate() || self.peer.generates_certificate();
        if generates && !(1..=auto_tls::YEARS_MAX).contains(&self.years) {
            let max = auto_tls::YEARS_MAX;
            return Err(format!(
                "--self-signed-cert-validity must be between 1 and {max} years"
            ));
        }
        Ok(())
    }

    /// Reads the files. Generated certificates are kept in `data_dir`.
    pub fn open(&self, data_dir: &Path) -> Result<MemberTls, String> {
        let urls = &self.urls;
        let clients = [
            &urls.listen_client[..],
            &urls.listen_client_http,
            &urls.listen_metrics,
        ];
        let mut tls = MemberTls::default();
        tls.client = self.client.open(data_dir, &clients.concat(), self.years)?;
        tls.peer = self.peer.open(data_dir, &urls.listen_peer, self.years)?;
        tls.urls = urls.clone();
        tls.skips_peer_address_check = self.skips_peer_address_check;
        Ok(tls)
    }

    /// The context for requests to other members. Unlike [`open`](Self::open), this writes nothing.
    /// If the files cannot be used, it has no certificate.
    pub(crate) fn peer_client(&self) -> TlsContext {
        TlsContext::open(self.peer.settings.clone()).unwrap_or_default()
    }

    /// Why others would refuse the given certificates. A side without a TLS port is not checked.
    pub fn certificate_faults(&self, config: &ServerConfig) -> Vec<CertificateFault> {
        let urls = &self.urls;
        let clients = [
            &urls.listen_client,
            &urls.listen_client_http,
            &urls.listen_metrics,
        ];
        let has_clients = clients.iter().any(|urls| !urls.is_empty());

        let has_peers = !urls.listen_peer.is_empty();
        let mut faults = Vec::new();
        for (side, is_used, advertised, is_for_peers) in [
            (&self.client, has_clients, &config.advertise_client, false),
            (&self.peer, has_peers, &config.advertise_peer, true),
        ] {
            if is_used {
                let hosts: Vec<String> =
                    advertised.iter().filter_map(|url| tls_host(url)).collect();
                faults.extend(side.settings.date_faults());
                faults.extend(side.settings.usage_faults(&hosts, is_for_peers));
            }
        }
        faults
    }

    /// Whether the member has a certificate, for clients or for peers.
    pub fn is_used(&self) -> bool {
        self.client.has_certificate() || self.peer.has_certificate()
    }

    /// Whether clients that use TLS need a certificate.
    pub(crate) fn verifies_clients(&self) -> bool {
        self.client.settings.verifies_clients
    }

    /// Whether members that use TLS need a certificate.
    pub(crate) fn verifies_peers(&self) -> bool {
        self.peer.settings.verifies_clients
    }

    /// Logs the settings, and warns about those that protect less than they seem to.
    pub(crate) fn log(&self, config: &ServerConfig) {
        self.peer.log(&config.listen_peer);
        let plain = [&config.listen_client[..], &config.listen_client_http].concat();
        self.client.log(&plain);
        if !self.legacy_suites.is_empty() {
            let suites = &self.legacy_suites;
            warn!(?suites, "these cipher suites are weak, and are never used");
        }
    }
}

impl Side {
    /// Without a file, the authorities of the system are trusted, and anyone can get a certificate from them.
    fn check_authorities<'a>(&self, mut urls: impl Iterator<Item = &'a Url>) -> Result<(), String> {
        let settings = &self.settings;
        let trusts_anyone = settings.verifies_clients
            && settings.authorities.is_none()
            && settings.allowed_common_names.is_empty()
            && settings.allowed_hosts.is_empty();
        match trusts_anyone && urls.any(is_reachable) {
            true => Err(format!(
                "the {} port would accept any certificate of a public authority: name the trusted authorities in --{}",
                self.flags.side, self.flags.authorities
            )),
            false => Ok(()),
        }
    }

    fn read(
        values: &FlagValues,
        flags: &'static FlagNames,
        protocols: &Protocols,
    ) -> Result<Self, String> {
        let mut settings = TlsSettings::default();
        settings.identity = identity(values, flags.certificate, flags.key)?;
        settings.authorities = path(values, flags.authorities);

        // As in etcd, an authority alone makes certificates mandatory.
        settings.verifies_clients =
            values.bool(flags.verifies_clients) || settings.authorities.is_some();
        settings.revocation_list = path(values, flags.revocation_list);
        settings.allowed_common_names = list(values, flags.allowed_common_names);
        settings.allowed_hosts = list(values, flags.allowed_hosts);
        settings.protocols = protocols.clone();

        let given = |flag| {
            values
                .origin(flag)
                .filter(|_| !list(values, flag).is_empty())
        };
        let rules = [flags.allowed_common_names, flags.allowed_hosts].map(given);
        if let [Some(common_names), Some(hosts)] = rules {
            return Err(format!("{common_names} and {hosts} are mutually exclusive"));
        }

        let rule = rules[0].or(rules[1]).or(given(flags.revocation_list));
        if let Some(rule) = rule.filter(|_| !settings.verifies_clients) {
            return Err(format!(
                "{rule} needs --{}: without it, no certificates are requested",
                flags.authorities
            ));
        }

        Ok(Self {
            flags,
            settings,
            is_auto: values.bool(flags.auto),
        })
    }

    fn has_certificate(&self) -> bool {
        self.is_auto || self.settings.identity.is_some()
    }

    fn generates_certificate(&self) -> bool {
        self.is_auto && self.settings.identity.is_none()
    }

    fn open(&self, data_dir: &Path, urls: &[Url], years: u64) -> Result<TlsContext, String> {
        let (side, mut settings) = (self.flags.side, self.settings.clone());
        if self.generates_certificate() {
            let dir = data_dir.join(auto_tls::DIRECTORY).join(side);
            let identity = auto_tls::identity(&dir, urls, years).map_err(|error| {
                format!(
                    "cannot create a certificate in {}: {error:#}",
                    dir.display()
                )
            })?;
            settings.identity = Some(identity);
        }
        TlsContext::open(settings).map_err(|error| format!("{side} TLS: {error}"))
    }

    /// `plain` are the addresses that are served without TLS.
    fn log(&self, plain: &[Url]) {
        let (flags, settings) = (self.flags, &self.settings);
        let side = flags.side;
        if self.has_certificate() {
            let shown = |path: Option<&PathBuf>| path.map(|path| path.display().to_string());
            let [own, outgoing] = [&settings.identity, &settings.client_identity]
                .map(|identity| shown(identity.as_ref().map(|files| &files.certificate)));
            info!(
                cert = own,
                client_cert = outgoing,
                trusted_ca = shown(settings.authorities.as_ref()),
                client_cert_auth = settings.verifies_clients,
                crl_file = shown(settings.revocation_list.as_ref()),
                allowed_cn = settings.allowed_common_names.join(","),
                allowed_hostname = settings.allowed_hosts.join(","),
                "starting with {side} TLS"
            );
        }

        if self.is_auto && settings.identity.is_some() {
            warn!("ignoring {side} auto TLS since certs given");
        }
        if settings.verifies_clients && settings.authorities.is_none() {
            warn!(
                "--{} is set without --{}: every certificate from an authority that this system trusts is accepted",
                flags.verifies_clients, flags.authorities
            );
        }

        if self.has_certificate() || settings.verifies_clients {
            for url in plain {
                warn!(%url, "this {side} URL has no TLS: its traffic is not encrypted, and no certificate is required");
            }
        }
    }
}

/// The host of an `https` URL.
fn tls_host(url: &str) -> Option<String> {
    match url.parse().ok()? {
        MemberUrl {
            socket: Url::Http { host, .. },
            is_tls: true,
        } => Some(host),
        _ => None,
    }
}

fn identity(values: &FlagValues, certificate: &str, key: &str) -> Result<Option<Identity>, String> {
    match (path(values, certificate), path(values, key)) {
        (Some(certificate), Some(key)) => Ok(Some(Identity { certificate, key })),
        (None, None) => Ok(None),
        _ => Err(format!(
            "--{certificate} and --{key} belong together: set both, or neither"
        )),
    }
}

fn path(values: &FlagValues, flag: &str) -> Option<PathBuf> {
    let text = values.text(flag);
    (!text.is_empty()).then(|| text.into())
}

fn list(values: &FlagValues, flag: &str) -> Vec<String> {
    // A key without a flag has no default in the table of flags.
    let text = values.is_set(flag).then(|| values.text(flag));
    let elements = catena_text::list(text.unwrap_or_default());
    elements.map(str::to_owned).collect()
}
