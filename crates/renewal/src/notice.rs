//! Lock-outs in the store, with which a backup brings back those that an old copy of `admin` lacks.
//!
//! Users with broad rights can write anything into the store. So a notice is a certificate of the CA that
//! names the locked-out key. Its own private key is thrown away.

use std::{collections::BTreeMap, path::Path};

use catena_client::{Kv, request};
use catena_tls::{Summary, Trust};

use crate::{Renewals, error::Result, store::read_prefix};

const PREFIX: &str = "/certificates/v1/locked-out/";

/// Names of clients have no colon.
const NAME_PREFIX: &str = "catena:locked-out:";

/// The subject of the notice about a key.
pub fn common_name(key_id: &str) -> String {
    format!("{NAME_PREFIX}{key_id}")
}

/// The key that a certificate locks out, if it is a notice.
pub(crate) fn key_id(certificate: &Summary) -> Option<&str> {
    certificate.names.common_name.strip_prefix(NAME_PREFIX)
}

/// Writes the notices that the store lacks, as after the restore of an older backup.
pub async fn publish(kv: &dyn Kv, renewals: &Renewals) -> Result<()> {
    if renewals.notices().is_empty() {
        return Ok(());
    }

    let stored = BTreeMap::from_iter(read_prefix(kv, PREFIX).await?);
    for (key_id, notice) in renewals.notices() {
        let key = format!("{PREFIX}{key_id}");
        if !stored.contains_key(&key) {
            kv.put(request::put(key, notice.der.clone())).await?;
        }
    }
    Ok(())
}

/// The genuine notices in the store that `known` lacks.
pub(crate) async fn read(kv: &dyn Kv, authority: &Path, known: &Renewals) -> Result<Renewals> {
    let mut found = Renewals::default();
    for (key, der) in read_prefix(kv, PREFIX).await? {
        if let Some(key_id) = key.strip_prefix(PREFIX)
            && !known.notices().contains_key(key_id)
            && let Some(notice) = Summary::of(&der)
            && notice.names.common_name == common_name(key_id)
            && notice.is_trusted_by(&Trust::read(authority)?)
        {
            found.add(notice);
        }
    }
    Ok(found)
}
