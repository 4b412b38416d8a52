//! Mutual TLS. The secrets name the files of a member, so no key passes through the control plane.

use std::sync::{Arc, LazyLock};

use catena_mesh::{AUTHORITY_FILE, IDENTITY_FILE};
use envoy_types::{
    pb::{
        envoy::{
            config::core::v3::{
                DataSource, TransportSocket, WatchedDirectory, data_source::Specifier,
                transport_socket::ConfigType,
            },
            extensions::transport_sockets::tls::v3::{
                CertificateProviderPluginInstance, CertificateValidationContext, CommonTlsContext,
                DownstreamTlsContext, SdsSecretConfig, Secret, SubjectAltNameMatcher,
                TlsCertificate, UpstreamTlsContext,
                common_tls_context::{CombinedCertificateValidationContext, ValidationContextType},
                downstream_tls_context::SessionTicketKeysType,
                secret,
                subject_alt_name_matcher::SanType,
            },
        },
        google::protobuf::{Any, BoolValue},
    },
    util::pack_any,
};

use super::message::message;
use super::resource::{Kind, Resource, ads, identity_matcher};
use crate::sidecar::CERTIFICATE_PROVIDER;

/// Envoy runs in the directory of the files, and reads them again after a rename in it.
pub(super) static SECRETS: LazyLock<[Arc<Resource>; 2]> = LazyLock::new(secrets);

fn secrets() -> [Arc<Resource>; 2] {
    let file = |name: &str| {
        Some(message!(DataSource {
            specifier: Some(Specifier::Filename(format!("./{name}"))),
        }))
    };

    let watched_directory = Some(message!(WatchedDirectory {
        path: ".".to_owned(),
    }));
    let identity = secret::Type::TlsCertificate(message!(TlsCertificate {
        certificate_chain: file(IDENTITY_FILE),
        private_key: file(IDENTITY_FILE),
        watched_directory: watched_directory.clone(),
    }));

    let authority = secret::Type::ValidationContext(message!(CertificateValidationContext {
        trusted_ca: file(AUTHORITY_FILE),
        watched_directory,
    }));

    [(IDENTITY_FILE, identity), (AUTHORITY_FILE, authority)].map(|(name, content)| {
        let secret = message!(Secret {
            name: name.to_owned(),
            r#type: Some(content),
        });
        Resource::new(Kind::Secrets, name, secret)
    })
}

/// For Envoy's listener: accepts all members of the mesh.
pub(super) fn envoy_server() -> Option<TransportSocket> {
    let any_member = CertificateValidationContext::default();
    socket(pack_any(message!(DownstreamTlsContext {
        common_tls_context: envoy_context(any_member, &["h2", "http/1.1"]),
        require_client_certificate: Some(message!(BoolValue { value: true })),
        // A resumed session would outlive the certificate of its client.
        session_ticket_keys_type: Some(SessionTicketKeysType::DisableStatelessSessionResumption(
            true,
        )),
        disable_stateful_session_resumption: true,
    })))
}

/// For Envoy's connections to a service.
pub(super) fn envoy_client(service: &str, protocol: &str) -> Option<TransportSocket> {
    let validation = message!(CertificateValidationContext {
        match_typed_subject_alt_names: vec![message!(SubjectAltNameMatcher {
            san_type: SanType::Uri.into(),
            matcher: Some(identity_matcher(service)),
        })],
    });
    client(envoy_context(validation, &[protocol]))
}

/// For gRPC's connections to a service. gRPC has no SDS: its bootstrap file names the files.
pub(super) fn grpc_client(service: &str) -> Option<TransportSocket> {
    let files = Some(message!(CertificateProviderPluginInstance {
        instance_name: CERTIFICATE_PROVIDER.to_owned(),
    }));
    #[expect(deprecated, reason = "gRPC does not read the field that replaces it")]
    let validation = message!(CertificateValidationContext {
        ca_certificate_provider_instance: files.clone(),
        match_subject_alt_names: vec![identity_matcher(service)],
    });

    client(Some(message!(CommonTlsContext {
        tls_certificate_provider_instance: files,
        validation_context_type: Some(ValidationContextType::ValidationContext(validation)),
    })))
}

fn envoy_context(
    validation: CertificateValidationContext,
    protocols: &[&str],
) -> Option<CommonTlsContext> {
    let secret = |name: &str| {
        message!(SdsSecretConfig {
            name: name.to_owned(),
            sds_config: ads(),
        })
    };
    let combined = message!(CombinedCertificateValidationContext {
        default_validation_context: Some(validation),
        validation_context_sds_secret_config: Some(secret(AUTHORITY_FILE)),
    });

    Some(message!(CommonTlsContext {
        tls_certificate_sds_secret_configs: vec![secret(IDENTITY_FILE)],
        validation_context_type: Some(ValidationContextType::CombinedValidationContext(combined)),
        alpn_protocols: protocols.iter().map(|it| (*it).to_owned()).collect(),
    }))
}

fn client(common_tls_context: Option<CommonTlsContext>) -> Option<TransportSocket> {
    socket(pack_any(message!(UpstreamTlsContext {
        common_tls_context,
    })))
}

fn socket(context: Any) -> Option<TransportSocket> {
    Some(message!(TransportSocket {
        name: "envoy.transport_sockets.tls".to_owned(),
        config_type: Some(ConfigType::TypedConfig(context)),
    }))
}
