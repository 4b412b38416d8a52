//! [`Renewal`]: one attempt to get the certificate of a host.

use std::time::Duration;

use catena_client::request::{self, Operation};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::{
    decide::{self, CLAIM, Issued, now},
    records::{CERTIFICATES, Certificate, ORDERS, Records, Result},
    view::Stored,
};

/// An attempt ends before its claim. The next attempt continues the same order.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(CLAIM as u64 - 5);

/// A longer `Retry-After` is taken for a mistake. The limits of Let's Encrypt last up to a week.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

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
        let chain = timeout(ATTEMPT_TIMEOUT, issuer(&mut self)).await;
        let chain =
            chain.unwrap_or_else(|_| Err("the CA has not finished the order in time".into()));
        match chain.and_then(|chain| self.check(chain)) {
            Ok(certificate) => self.finish(&certificate).await,
            Err(error) => self.postpone(error.to_string()).await,
        }
    }

    /// Stores the order. Fails if another gateway has taken it over.
    pub(crate) async fn save(&mut self) -> Result<()> {
        match self.try_save().await? {
            true => Ok(()),
            false => Err("another gateway has taken over the order".into()),
        }
    }

    async fn try_save(&mut self) -> Result<bool> {
        let [certificate, order] =
            [CERTIFICATES, ORDERS].map(|kind| self.records.key(kind, self.host));
        let unchanged = vec![
            request::modified_at(certificate, self.stored.certificate_revision),
            request::modified_at(order.clone(), self.stored.order_revision),
        ];
        let put = request::put(order, serde_json::to_vec(&self.stored.order)?);
        let revision = self.records.write(unchanged, vec![put.op()]).await?;
        self.stored.order_revision = revision.unwrap_or(self.stored.order_revision);
        Ok(revision.is_some())
    }

    /// Refuses a certificate that is unusable, or would cause the next order at once.
    fn check(&mut self, chain: String) -> Result<Certificate> {
        let order = &mut self.stored.order;
        order.url.clear();
        let key = self.records.unseal(self.host, &order.key)?;
        catena_tls::parse_identity(chain.as_bytes(), key.as_bytes())?;
        let valid = catena_tls::lifetime(&chain).ok_or("the certificate has no valid dates")?;
        let issued = Issued {
            valid,
            is_readable: true,
        };
        if issued.is_due(now()) {
            return Err(
                "the new certificate is near its end: check the clock of this machine".into(),
            );
        }
        Ok(Certificate {
            chain,
            key: order.key.clone(),
        })
    }

    async fn finish(&self, certificate: &Certificate) -> Result<()> {
        let (records, host) = (self.records, self.host);
        let key = records.key(CERTIFICATES, host);
        let unchanged = request::modified_at(key.clone(), self.stored.certificate_revision);
        let put = request::put(key, serde_json::to_vec(certificate)?);
        let delete = request::delete(records.key(ORDERS, host));
        if records
            .write(vec![unchanged], vec![put.op(), delete.op()])
            .await?
            .is_some()
        {
            tracing::info!(host, "got a certificate");
        }
        Ok(())
    }

    async fn postpone(&mut self, error: String) -> Result<()> {
        let Stored { order, issued, .. } = &mut self.stored;
        order.failures = order.failures.saturating_add(1);
        let requested = self
            .retry_after
            .min(RETRY_AFTER_MAX)
            .as_secs()
            .cast_signed();
        let pause = decide::pause(order.failures, issued.as_ref()).max(requested);
        let key = self.records.key(ORDERS, self.host);
        tracing::warn!(
            host = self.host,
            error,
            retry_in_seconds = pause,
            order = key,
            "cannot get a certificate"
        );
        (order.next_attempt, order.error) = (now() + pause, error);
        self.try_save().await.map(drop)
    }
}
