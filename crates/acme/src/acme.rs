//! [`Acme`]: keeps the certificates of a list of hosts current.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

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
    Binding, Error, decide, now,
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

/// How long an unexpected challenge waits for its order. A wrong answer would fail the order.
const WATCH_LAG: Duration = Duration::from_secs(1);

/// Converts the name or the URL of a CA to the URL of its directory. The error is a text, as for
/// all parsers of settings.
pub fn directory_url(text: &str) -> Result<String, String> {
    let is_url = text
        .parse::<Uri>()
        .is_ok_and(|url| url.scheme_str() == Some("https"));
    match text.to_ascii_lowercase().as_str() {
        "" => Ok(String::new()),
        _ if cfg!(not(feature = "client")) => Err(Error::NoFeature.to_string()),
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
    /// For a CA that requires external account binding.
    pub binding: Option<Binding>,
    /// The email address that the CA gets as the contact of the account.
    pub email: Option<String>,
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
    pub fn new(options: Options<'_>) -> Result<Arc<Self>, Error> {
        let Options {
            kv,
            namespace,
            directory,
            trust,
            binding,
            email,
            keyring,
        } = options;

        let url: Uri = directory.parse()?;
        let web_options = WebOptions {
            trust,
            ..WebOptions::default()
        };
        let web = WebClient::external_with_options(&url, web_options)
            .map_err(|error| Error::HttpClient(error.into()))?;
        let records = Records::new(kv, namespace, &directory, keyring)?;

        Ok(Arc::new(Self {
            view: View::new(records),
            issuer: issuer(web, directory, binding, email),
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

    /// Replaces the hosts. Those that cannot pass the challenge are left out.
    pub fn set_hosts(&self, names: Vec<String>) {
        self.view.certificates.select(&names);
        let mut hosts = self.hosts.lock();
        hosts.retain(|host, _| names.contains(host));
        for host in names {
            if decide::is_domain(&host) {
                hosts.entry(host).or_default();
            }
        }
    }

    /// Whether the certificate of a host comes from the CA.
    pub fn has_host(&self, host: &str) -> bool {
        self.hosts.lock().contains_key(host)
    }

    /// The body of `/.well-known/acme-challenge/{token}` at a host.
    pub async fn challenge(&self, host: &str, token: &str) -> Option<String> {
        let stored = self.view.get(host);
        if let Some(response) = stored.order.response_to(token) {
            return Some(response);
        }

        // The watch can lag behind. Anyone can ask, so the store is read only if an order is likely.
        let has_order = stored.order_revision != 0;
        let is_due = decide::is_due(stored.issued.as_ref(), now());
        let is_likely = has_order || (is_due && self.has_host(host));
        if !is_likely {
            // After a pause of this process, neither the route nor its order may have arrived yet.
            tokio::time::sleep(WATCH_LAG).await;
            return self.view.get(host).order.response_to(token);
        }

        let order = self.view.records.order(host).await.ok()??;
        order.response_to(token)
    }

    /// Runs until the future is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut view = self.view.clone();
            let backoff = Backoff::new(CHECK_INTERVAL, STORE_PAUSE);
            tokio::join!(follow(&mut view, backoff), self.keep_renewing());
        })
    }

    async fn keep_renewing(&self) {
        loop {
            cadence::pause(CHECK_INTERVAL).await;
            stream::iter(self.waiting_hosts())
                .for_each_concurrent(ORDERS_MAX, |host| self.renew(host).boxed())
                .await;
        }
    }

    /// The hosts without a current certificate.
    fn waiting_hosts(&self) -> Vec<String> {
        let now = now();
        let mut waiting = Vec::new();

        for (host, since) in &mut *self.hosts.lock() {
            let issued = self.view.get(host).issued;
            *since = decide::waiting_since(issued.as_ref(), *since, now);
            if since.is_some() {
                waiting.push(host.clone());
            }
        }
        waiting
    }

    async fn renew(&self, host: String) {
        let stored = self.view.get(&host);
        if !decide::should_order(stored.issued.as_ref(), stored.order.next_attempt, now()) {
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
        let mut overdue = Vec::new();
        let mut expiries = Vec::new();

        for (host, since) in &*hosts {
            let labels = [("service", "gateway"), ("host", &**host)];
            let issued = self.view.get(host).issued;
            let is_overdue = decide::is_overdue(issued.as_ref(), *since, now());
            overdue.push((labels, u64::from(is_overdue)));
            if let Some(issued) = issued {
                expiries.push((labels, issued.valid.end.max(0).cast_unsigned()));
            }
        }

        let help = "1 if the certificate of a host should have been ordered or renewed by now.";
        write_samples(text, "catena_acme_overdue", help, overdue);
        let help = "When the certificate of a host expires, in seconds since 1970.";
        write_samples(text, "catena_acme_expiry_timestamp_seconds", help, expiries);
    }
}

#[cfg(not(feature = "client"))]
fn issuer(
    _web: WebClient,
    _directory: String,
    _binding: Option<Binding>,
    _email: Option<String>,
) -> Issuer {
    Box::new(|_renewal| Box::pin(async { Err(Error::NoFeature) }))
}
