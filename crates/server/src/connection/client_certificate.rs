//! The verified certificate of a client.

use std::sync::Arc;

/// A request extension: the client has presented a certificate, and the member has verified it.
#[derive(Clone, Debug)]
pub(crate) struct ClientCertificate {
    /// The common name of the certificate's subject.
    pub(crate) common_name: Arc<str>,
}
