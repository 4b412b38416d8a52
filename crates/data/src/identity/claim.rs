//! The claims of a service's instances in the store.

use std::{sync::Arc, time::Duration};

use catena_client::{
    Kv, Result, Session, SessionOptions,
    pb::{Compare, PutRequest, TxnRequest},
    request::{self, Operation},
};

/// How long a claim outlives an instance that was killed.
pub(super) const CLAIM_TTL: Duration = Duration::from_secs(10);

/// Claims one database for one service.
pub(super) struct Claimant {
    kv: Arc<dyn Kv>,
    /// The prefix of all claims of the service.
    all: String,
    /// The prefix of the claims for this database.
    own: String,
}

impl Claimant {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str, service: &str, identity: &str) -> Self {
        let all = format!("/databases/v1/{namespace}/{service}/");
        let own = format!("{all}{identity}/");
        Self { kv, all, own }
    }

    /// Writes a claim, which lasts as long as the returned session. `None` if another database is
    /// claimed.
    pub(super) async fn claim(&self) -> Result<Option<Session>> {
        // A refused instance asks again and again, so it only reads.
        let check = TxnRequest {
            compare: self.no_other_database(),
            ..TxnRequest::default()
        };
        if !self.kv.txn(check.clone()).await?.succeeded {
            return Ok(None);
        }
        let options = SessionOptions {
            ttl_secs: CLAIM_TTL.as_secs().cast_signed(),
            ..SessionOptions::default()
        };
        let session = Session::open(self.kv.clone(), options).await?;
        let lease = session.lease();
        let put = PutRequest {
            lease,
            ..request::put(format!("{}{lease:x}", self.own), "")
        };
        let claim = TxnRequest {
            success: vec![put.op()],
            ..check
        };
        Ok(self.kv.txn(claim).await?.succeeded.then_some(session))
    }

    /// The conditions that the service has no claims before or after those for this database.
    fn no_other_database(&self) -> Vec<Compare> {
        let before = Compare {
            range_end: self.own.clone().into(),
            ..request::absent(self.all.clone())
        };
        let after = Compare {
            range_end: request::prefix_end(self.all.as_bytes()),
            ..request::absent(request::prefix_end(self.own.as_bytes()))
        };
        vec![before, after]
    }
}
