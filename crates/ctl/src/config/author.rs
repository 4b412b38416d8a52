//! The identity with which the command changes documents.

use std::path::Path;

use anyhow::{Context, Result};
use catena_api::etcd::etcdserverpb::{AuthStatusRequest, auth_client::AuthClient};
use catena_client::{Remote, Retry};
use catena_member_cli::remote_store::{PERMISSION_DENIED, TlsFiles};
use catena_registry::config::center::VerifiedAuthor;

/// The user or the certificate that the store has accepted. A store without authentication accepts
/// any password, so nobody is verified there.
pub async fn verified_author(store: &Remote, tls: &TlsFiles) -> Result<Option<VerifiedAuthor>> {
    // As in the store, a password takes precedence over a certificate.
    let author = match store.user_name() {
        Some(name) => Some(VerifiedAuthor::StoreUser(name.to_owned())),
        None => common_name(Path::new(&tls.cert)).map(VerifiedAuthor::Certificate),
    };
    if author.is_none() {
        return Ok(None);
    }
    let status = store.call(
        Retry::Always,
        AuthStatusRequest {},
        |channel, request| async move { AuthClient::new(channel).auth_status(request).await },
    );
    let has_authentication = match status.await {
        Ok(status) => status.enabled,
        Err(error) if error.is_transient() => {
            return Err(error).context("cannot ask the store whether it has authentication");
        }
        // Some versions of etcd answer only `root`, and 3.4 lacks the method.
        Err(error) => error.to_string() == PERMISSION_DENIED,
    };
    Ok(author.filter(|_| has_authentication))
}

fn common_name(path: &Path) -> Option<String> {
    // A pipe cannot be read a second time.
    if !path.is_file() {
        return None;
    }
    catena_tls::common_name(catena_tls::read_certificates(path).ok()?.first()?)
}
