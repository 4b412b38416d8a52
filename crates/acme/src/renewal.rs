//! [`Renewal`]: one attempt to get the certificate of a host.

use std::time::Duration;

use catena_client::request::{self, Operation};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::{
    decide::{self, CLAIM},
    error::{Error, Result},
    now,
    records::{CERTIFICATES, Certificate, ORDERS, Records},
    view::Stored,
};

/// An attempt ends before its claim. The next attempt continues the same order.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(CLAIM as u64 - 5);

/// Places or continues an order at a CA, and returns the chain.
pub(crate) type Issuer =
    Box<dyn for<'a> Fn(&'a mut Renewal<'_>) -> BoxFuture<'a, Result<String>> + Send + Sync>;

pub(crate) struct Renewal<'a> {
    pub(crate) records: &'a Records,
    pub(crate) host: &'a str,
    pub(crate) stored: Stored,
    /// The pause that the CA has asked for.
    pub(crate) retry_after: Duration,
}

impl Renewal<'_> {
    /// Does nothing if another gateway is faster. Fails only if the store does.
    pub(crate) async fn run(mut self, issuer: &Issuer) -> Result<()> {
        self.stored.order.next_attempt = now() + CLAIM;
        if !self.try_save().await? {
            return Ok(());
        }

        match self.obtain(issuer).await {
            Ok(certificate) => self.finish(&certificate).await,
            Err(error) => self.postpone(&error).await,
        }
    }

    /// Gets a certificate from the CA, and checks that it is usable.
    async fn obtain(&mut self, issuer: &Issuer) -> Result<Certificate> {
        let chain = timeout(ATTEMPT_TIMEOUT, issuer(self))
            .await
            .map_err(|_| Error::Timeout)??;

        // If this certificate is refused, the next attempt must place a new order.
        let order = &mut self.stored.order;
        order.url.clear();

        let key = self.records.unseal(self.host, &order.key)?;
        catena_tls::parse_identity(chain.as_bytes(), key.as_bytes())?;
        let valid = catena_tls::lifetime(&chain).ok_or(Error::NoDates)?;
        decide::check_new(valid, now())?;

        Ok(Certificate {
            chain,
            key: order.key.clone(),
        })
    }

    /// Stores the certificate. Each gateway presents it as soon as its watch reports the change.
    async fn finish(&self, certificate: &Certificate) -> Result<()> {
        let key = self.records.key(CERTIFICATES, self.host);
        let unchanged = request::modified_at(key.clone(), self.stored.certificate_revision);
        let put = request::put(key, serde_json::to_vec(certificate)?);
        let delete = request::delete(self.records.key(ORDERS, self.host));

        let changes = vec![put.op(), delete.op()];
        let revision = self.records.write(vec![unchanged], changes).await?;
        if revision.is_some() {
            tracing::info!(host = self.host, "got a certificate");
        }
        Ok(())
    }

    async fn postpone(&mut self, error: &Error) -> Result<()> {
        let Stored { order, issued, .. } = &mut self.stored;
        order.failures = order.failures.saturating_add(1);
        order.error = error.to_string();
        let pause = decide::retry_pause(order.failures, issued.as_ref(), self.retry_after);
        order.next_attempt = now() + pause;

        tracing::warn!(
            host = self.host,
            error = order.error,
            retry_in_seconds = pause,
            order = self.records.key(ORDERS, self.host),
            "cannot get a certificate"
        );
        self.try_save().await?;
        Ok(())
    }

    /// Stores the order. Fails if another gateway has taken it over.
    pub(crate) async fn save(&mut self) -> Result<()> {
        if self.try_save().await? {
            Ok(())
        } else {
            Err(Error::TakenOver)
        }
    }

    async fn try_save(&mut self) -> Result<bool> {
        let certificate_key = self.records.key(CERTIFICATES, self.host);
        let order_key = self.records.key(ORDERS, self.host);
        let unchanged = vec![
            request::modified_at(certificate_key, self.stored.certificate_revision),
            request::modified_at(order_key.clone(), self.stored.order_revision),
        ];
        let put = request::put(order_key, serde_json::to_vec(&self.stored.order)?);

        let Some(revision) = self.records.write(unchanged, vec![put.op()]).await? else {
            return Ok(false);
        };
        self.stored.order_revision = revision;
        Ok(true)
    }
}
