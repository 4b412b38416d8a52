//! [`Acme`]: keeps the certificates of a list of hosts current.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use catena_client::{Backoff, Kv, cadence, follow::follow};
use catena_config::Keyring;
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_telemetry::metrics::write_samples;
use catena_tls::{HostCertificates, Trust};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use http::Uri;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

#[cfg(feature = "client")]
use crate::authority::issuer;
use crate::{
    decide::{self, now},
    records::Records,
    renewal::{Issuer, Renewal},
    view::View,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The most orders of a gateway at a time. CAs limit the requests per second.
const ORDERS_MAX: usize = 4;

/// How long a starting gateway waits for its certificates.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after the store has failed, which also limits the lines in the log.
const STORE_PAUSE: Duration = Duration::from_secs(5);

const NO_FEATURE: &str =
    "this program was built without ACME: install it with the feature acme or full";

/// Converts the name or the URL of a CA to the URL of its directory.
pub fn directory_url(text: &str) -> Result<String, String> {
    let is_url = text
        .parse::<Uri>()
        .is_ok_and(|url| url.scheme_str() == Some("https"));
    match text.to_ascii_lowercase().as_str() {
        "" => Ok(String::new()),
        _ if cfg!(not(feature = "client")) => Err(NO_FEATURE.to_owned()),
        "letsencrypt" => Ok("https://acme-v02.api.letsencrypt.org/directory".to_owned()),
        "letsencrypt-staging" => {
            Ok("https://acme-staging-v02.api.letsencrypt.org/directory".to_owned())
        }
        _ if is_url => Ok(text.to_owned()),
        _ => Err(
            "expected letsencrypt, letsencrypt-staging, or the https URL of an ACME directory"
                .to_owned(),
        ),
    }
}

/// The settings of [`Acme`].
pub struct Options<'a> {
    /// The store.
    pub kv: Arc<dyn Kv>,
    /// The namespace of the gateways.
    pub namespace: &'a str,
    /// The result of [`directory_url`].
    pub directory: String,
    /// Verifies the server of the CA. Default: the CAs of the system.
    pub trust: Option<Trust>,
    /// Seals the private keys.
    pub keyring: Keyring,
}

/// Orders and renews certificates, together with the other gateways.
pub struct Acme {
    view: View,
    issuer: Issuer,
    /// The hosts, each with the time since which it has been waiting for a certificate.
    hosts: Mutex<BTreeMap<String, Option<i64>>>,
}

impl Acme {
    /// Starts without hosts.
    pub fn new(options: Options<'_>) -> Result<Arc<Self>, String> {
        let Options {
            kv,
            namespace,
            directory,
            trust,
            keyring,
        } = options;
        let url = directory
            .parse::<Uri>()
            .map_err(|error| error.to_string())?;
        let web = WebClient::with_options(
            &url,
            WebOptions {
                trust,
                ..WebOptions::default()
            },
        )?;
        let records = Records::new(kv, namespace, &directory, keyring);
        Ok(Arc::new(Self {
            view: View::new(records.map_err(|error| error.to_string())?),
            issuer: issuer(web, directory),
            hosts: Mutex::default(),
        }))
    }

    /// The certificates for the server.
    pub fn certificates(&self) -> HostCertificates {
        self.view.certificates.clone()
    }

    /// Reads the stored certificates, if the store answers soon.
    pub async fn load(&self) {
        let _read_later = timeout(LOAD_TIMEOUT, self.view.load()).await;
    }

    /// Replaces the hosts. Those that cannot pass the challenge are left out, with a warning.
    pub fn set_hosts(&self, names: Vec<String>) {
        self.view.certificates.select(&names);
        let mut hosts = self.hosts.lock();
        hosts.retain(|host, _| names.contains(host));
        for host in names {
            if is_domain(&host) {
                hosts.entry(host).or_default();
            } else {
                tracing::warn!(
                    host,
                    "ACME gives no certificate to a wildcard, an address or a local name: use --gateway-tls-cert"
                );
            }
        }
    }

    /// The body of `/.well-known/acme-challenge/{token}` at a host.
    pub async fn challenge(&self, host: &str, token: &str) -> Option<String> {
        let answer = |text: String| (text.split_once('.')?.0 == token).then_some(text);
        let stored = self.view.get(host);
        // The watch can lag behind. Anyone can ask, so the store is read only if an order is likely.
        let is_likely =
            stored.order_revision != 0 || (stored.is_due() && self.hosts.lock().contains_key(host));
        match answer(stored.order.key_authorization) {
            None if is_likely => {
                answer(self.view.records.order(host).await.ok()??.key_authorization)
            }
            found => found,
        }
    }

    /// Runs until the future is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut view = self.view.clone();
            let renew = async {
                loop {
                    cadence::pause(CHECK_INTERVAL).await;
                    let waiting = stream::iter(self.waiting_hosts());
                    waiting
                        .for_each_concurrent(ORDERS_MAX, |host| self.renew(host).boxed())
                        .await;
                }
            };
            let backoff = Backoff::new(CHECK_INTERVAL, STORE_PAUSE);
            tokio::join!(follow(&mut view, backoff), renew);
        })
    }

    /// The hosts without a current certificate.
    fn waiting_hosts(&self) -> Vec<String> {
        let (mut waiting, now) = (Vec::new(), now());
        for (host, since) in &mut *self.hosts.lock() {
            let issued = self.view.get(host).issued;
            if issued.is_some_and(|issued| issued.is_readable && !issued.is_due(now)) {
                *since = None;
            } else {
                since.get_or_insert(now);
                waiting.push(host.clone());
            }
        }
        waiting
    }

    async fn renew(&self, host: String) {
        let stored = self.view.get(&host);
        if !stored.is_due() || now() < stored.order.next_attempt {
            return;
        }
        let renewal = Renewal {
            records: &self.view.records,
            host: &host,
            stored,
            retry_after: Duration::ZERO,
        };
        if let Err(error) = renewal.run(&self.issuer).await {
            tracing::warn!(host, %error, "cannot store the order of a certificate");
            sleep(STORE_PAUSE).await;
        }
    }

    /// Writes the metrics in Prometheus's format.
    pub fn write_metrics(&self, text: &mut String) {
        let hosts = self.hosts.lock();
        let (mut overdue, mut expiries) = (Vec::new(), Vec::new());
        for (host, since) in &*hosts {
            let labels = [("service", "gateway"), ("host", &**host)];
            let issued = self.view.get(host).issued;
            let is_overdue =
                since.is_some_and(|since| now() - since > decide::alert_delay(issued.as_ref()));
            overdue.push((labels, u64::from(is_overdue)));
            expiries.extend(issued.map(|issued| (labels, issued.valid.end.max(0).cast_unsigned())));
        }
        let help = "1 if the certificate of a host should have been ordered or renewed by now.";
        write_samples(text, "catena_acme_overdue", help, overdue);
        let help = "When the certificate of a host expires, in seconds since 1970.";
        write_samples(text, "catena_acme_expiry_timestamp_seconds", help, expiries);
    }
}

fn is_domain(host: &str) -> bool {
    let is_plain = host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    is_plain
        && host.contains('.')
        && !host.ends_with(".localhost")
        && host.parse::<IpAddr>().is_err()
}

#[cfg(not(feature = "client"))]
fn issuer(_web: WebClient, _directory: String) -> Issuer {
    Box::new(|_renewal| Box::pin(async { Err(NO_FEATURE.into()) }))
}
