//! Lock-outs in the store, with which a backup brings back those that an old copy of `admin` lacks.
//!
//! Users with broad rights can write anything into the store. So a notice is a certificate of the CA that
//! names the locked-out key. Its own private key is thrown away.

use std::{collections::BTreeSet, path::Path};

use catena_client::{Kv, request};
use catena_tls::{Summary, Trust};

use crate::{Renewals, error::Result, store::read_prefix};

const PREFIX: &str = "/certificates/v1/locked-out/";

/// The subject of the notice about a key. Names of clients have no colon.
pub fn common_name(key_id: &str) -> String {
    format!("catena:locked-out:{key_id}")
}

/// Writes the notice about a key into the store.
pub async fn publish(kv: &dyn Kv, key_id: &str, notice: &Summary) -> Result<()> {
    let key = format!("{PREFIX}{key_id}");
    kv.put(request::put(key, notice.der.clone())).await?;
    Ok(())
}

/// The lock-outs with genuine notices, other than the `known` ones.
pub(crate) async fn read(
    kv: &dyn Kv,
    authority: &Path,
    known: &BTreeSet<String>,
) -> Result<Renewals> {
    let mut found = Renewals::default();
    for (key, der) in read_prefix(kv, PREFIX).await? {
        if let Some(key_id) = key.strip_prefix(PREFIX)
            && !known.contains(key_id)
            && let Some(notice) = Summary::of(&der)
            && notice.names.common_name == common_name(key_id)
            && notice.is_trusted_by(&Trust::read(authority)?)
        {
            found.lock_out(key_id.to_owned());
        }
    }
    Ok(found)
}
