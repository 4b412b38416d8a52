//! The keys of released certificates, and reads from the store.

use catena_client::{Kv, Result, request};
use catena_tls::Summary;
use catena_util::hex;
use ring::digest::{SHA256, digest};

/// The prefix of the released certificates. Programs may read it.
pub const RELEASED: &str = "/certificates/v1/released/";

/// Each certificate has its own key in the store, so that machines whose clocks differ do not undo
/// each other's writes.
pub(crate) fn released_key(certificate: &Summary) -> String {
    let key_id = &certificate.key_id;
    let end = certificate.validity.end;
    let hash = hex(&digest(&SHA256, &certificate.der).as_ref()[..4]);
    format!("{RELEASED}{key_id}/{end}-{hash}")
}

/// The certificates below a prefix, each after its key in the store. Other values are left out.
pub(crate) async fn read_certificates(kv: &dyn Kv, prefix: &str) -> Result<Vec<(String, Summary)>> {
    let pairs = read_prefix(kv, prefix).await?.into_iter();
    let certificates = pairs.filter_map(|(key, der)| Some((key, Summary::of(&der)?)));
    Ok(certificates.collect())
}

/// Reads a prefix from one member, which needs no messages between the members.
pub(crate) async fn read_prefix(kv: &dyn Kv, prefix: &str) -> Result<Vec<(String, Vec<u8>)>> {
    let mut request = request::get_prefix(prefix.to_owned());
    request.serializable = true;
    let response = kv.range(request).await?;

    let pairs = response.kvs.into_iter().map(|pair| {
        let key = String::from_utf8_lossy(&pair.key()).into_owned();
        (key, pair.value().to_vec())
    });
    Ok(pairs.collect())
}
