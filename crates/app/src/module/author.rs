//! The identity with which a command changes documents.

use std::path::Path;

use catena_api::{
    errors::PERMISSION_DENIED,
    etcd::etcdserverpb::{AuthStatusRequest, auth_client::AuthClient},
};
use catena_client::{Remote, Retry};
use catena_config::center::VerifiedAuthor;

/// The store has not answered.
#[derive(Debug, thiserror::Error)]
#[error("cannot ask the store whether it has authentication")]
pub struct AuthStatusError(#[source] catena_client::Error);

/// The user or the certificate that the store has accepted. A store without authentication accepts
/// any password, so nobody is verified there.
pub async fn command_author(
    store: &Remote,
    certificate: &Path,
) -> Result<Option<VerifiedAuthor>, AuthStatusError> {
    // As in the store, a password takes precedence over a certificate.
    let author = match store.user_name() {
        Some(name) => Some(VerifiedAuthor::StoreUser(name.to_owned())),
        None => common_name(certificate).map(VerifiedAuthor::Certificate),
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
            return Err(AuthStatusError(error));
        }
        // Some versions of etcd answer only `root`, and 3.4 lacks the method.
        Err(error) => error.is(PERMISSION_DENIED),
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
