//! Says in words why a handshake failed.

use std::io;

use tokio_rustls::rustls::{
    AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible,
};

/// The cause of an error of `tokio_rustls`. `peer` is the other side: "the client" or "the server".
pub fn handshake_failure(error: &io::Error, peer: &str) -> String {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref()) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                format!("{peer} closed the connection during the handshake")
            }
            _ => error.to_string(),
        };
    };

    match cause {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            format!("{peer} does not use TLS")
        }
        Error::NoCertificatesPresented => format!("{peer} sent no certificate"),
        Error::InvalidCertificate(error) => {
            format!("the certificate of {peer} {}", certificate_fault(error))
        }
        Error::AlertReceived(alert) => format!("{peer} {} ({alert:?})", meaning(*alert)),
        Error::PeerIncompatible(reason) => {
            format!("{peer} {} ({reason:?})", incompatibility(reason))
        }
        Error::NoApplicationProtocol => format!("{peer} {NO_PROTOCOL}"),
        other => other.to_string(),
    }
}

const NO_VERSION: &str =
    "has no TLS version in common with this program, which supports 1.2 and 1.3";
const NO_ALGORITHM: &str =
    "has no cipher suite, curve or signature algorithm in common with this program";
const NO_PROTOCOL: &str = "has no application protocol (ALPN) in common with this program";

pub(crate) fn certificate_fault(error: &CertificateError) -> String {
    let fault = match (error, webpki_error(error)) {
        (CertificateError::UnknownIssuer | CertificateError::BadSignature, _) => {
            "is not signed by a trusted authority"
        }
        (CertificateError::Expired | CertificateError::ExpiredContext { .. }, _) => "has expired",
        (CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }, _) => {
            "is not valid yet"
        }
        (CertificateError::Revoked, _) => "is revoked",
        (
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            _,
        ) => "uses an algorithm that is not supported, such as SHA-1 or the curve P-224",
        (_, Some(webpki::Error::UnsupportedCriticalExtension)) => {
            "or one of its intermediate certificates has a critical extension that is not supported"
        }
        (_, Some(webpki::Error::RequiredEkuNotFoundContext(_))) => {
            "or one of its intermediate certificates lacks the necessary extended key usage"
        }
        (_, Some(webpki::Error::UnsupportedCertVersion)) => {
            "has X.509 version 1, which only a client may use: issue it with an extension, such as subjectAltName"
        }
        (_, Some(webpki::Error::CaUsedAsEndEntity)) => {
            "is self-signed or that of an authority, and is not among the trusted certificates"
        }
        _ => return format!("is refused: {error}"),
    };
    fault.to_owned()
}

fn meaning(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::DecryptError => "does not trust the certificate of this program",
        AlertDescription::CertificateExpired => {
            "reports that the certificate of this program has expired"
        }
        AlertDescription::CertificateRequired => "requires a client certificate",
        AlertDescription::ProtocolVersion => NO_VERSION,
        AlertDescription::NoApplicationProtocol => NO_PROTOCOL,
        _ => "refused the handshake",
    }
}

fn incompatibility(reason: &PeerIncompatible) -> &'static str {
    match reason {
        PeerIncompatible::Tls12NotOffered
        | PeerIncompatible::Tls12NotOfferedOrEnabled
        | PeerIncompatible::SupportedVersionsExtensionRequired
        | PeerIncompatible::ServerDoesNotSupportTls12Or13
        // Clients send this extension since version 1.2.
        | PeerIncompatible::SignatureAlgorithmsExtensionRequired => NO_VERSION,
        PeerIncompatible::NoCipherSuitesInCommon
        | PeerIncompatible::NoKxGroupsInCommon
        | PeerIncompatible::NoSignatureSchemesInCommon => NO_ALGORITHM,
        _ => "is not compatible with this program",
    }
}

/// The error of `webpki`, if rustls has no variant of its own for it.
pub(crate) fn webpki_error(error: &CertificateError) -> Option<&webpki::Error> {
    match error {
        CertificateError::Other(other) => other.0.downcast_ref(),
        _ => None,
    }
}
