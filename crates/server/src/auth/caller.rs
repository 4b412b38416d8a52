//! The sender of a call, and its credentials.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use catena_client::actor::{self, Actor};
use catena_json_gateway::ClientInfo;
use catena_store::Identity;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION};

use crate::{clients::Client, connection::ClientCertificate};

static TOKEN: HeaderName = HeaderName::from_static("token");

/// grpc-gateway sets this on the calls that it makes for HTTP clients.
static GATEWAY_ACCEPT: HeaderName = HeaderName::from_static("grpcgateway-accept");

static ACTOR: HeaderName = HeaderName::from_static(actor::METADATA);

/// The sender of a call. Only its credentials give it rights; the rest is for accounting.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) credentials: Credentials,
    /// `None` within the member's process.
    pub(crate) client: Option<Arc<Client>>,
    /// For the audit log. It may be `None` if that is off.
    pub(crate) info: Option<Arc<ClientInfo>>,
    /// The client of the calling service, as that service says.
    pub(crate) actor: Option<Arc<Actor>>,
}

/// The credentials of a call.
#[derive(Clone)]
pub(crate) enum Credentials {
    /// No credentials.
    Anonymous,
    /// A token that is not verified yet.
    Token(HeaderValue),
    /// An identity that needs no further proof.
    Verified(Identity),
}

impl Caller {
    /// The member itself, or a service in its process.
    pub(crate) const MEMBER: Self = Self::local(Credentials::Verified(Identity::Member));

    /// A caller in the member's process.
    pub(crate) const fn local(credentials: Credentials) -> Self {
        Self {
            credentials,
            client: None,
            info: None,
            actor: None,
        }
    }

    /// The sender of a request.
    pub(crate) fn new(headers: &HeaderMap, extensions: &Extensions) -> Self {
        let info = extensions.get::<Arc<ClientInfo>>().cloned();
        let actor = info.as_ref().and_then(|_| {
            let value = BASE64_STANDARD_NO_PAD.decode(headers.get(&ACTOR)?).ok()?;
            Actor::decode(&value)
        });
        Self {
            credentials: Credentials::new(headers, extensions),
            client: None,
            info,
            actor,
        }
    }

    /// The sender of a request to a service that tonic serves.
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        Self {
            client: request.extensions().get().cloned(),
            ..Self::new(request.metadata().as_ref(), request.extensions())
        }
    }

    /// The sender and the message of such a request.
    pub(crate) fn split<T>(request: tonic::Request<T>) -> (Self, T) {
        (Self::of(&request), request.into_inner())
    }
}

impl Credentials {
    /// As in etcd, a token takes precedence over a certificate.
    fn new(headers: &HeaderMap, extensions: &Extensions) -> Self {
        if let Some(token) = headers.get(&TOKEN).or_else(|| headers.get(&AUTHORIZATION)) {
            return Self::Token(token.clone());
        }
        match extensions.get::<ClientCertificate>() {
            // The certificate of a gateway does not identify the clients behind it.
            Some(certificate) if !headers.contains_key(&GATEWAY_ACCEPT) => {
                Self::Verified(Identity::Certificate(certificate.common_name.clone()))
            }
            _ => Self::Anonymous,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(headers: &[(&'static str, &'static str)], common_name: Option<&str>) -> String {
        let mut request = tonic::Request::new(());
        for (name, value) in headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        if let Some(common_name) = common_name.map(Into::into) {
            request
                .extensions_mut()
                .insert(ClientCertificate { common_name });
        }
        match Caller::of(&request).credentials {
            Credentials::Anonymous => "anonymous".to_owned(),
            Credentials::Token(token) => format!("token {}", token.to_str().unwrap()),
            Credentials::Verified(identity) => format!("user {}", identity.user().unwrap()),
        }
    }

    #[test]
    fn token_takes_precedence_over_the_certificate() {
        assert_eq!(caller(&[], None), "anonymous");
        assert_eq!(caller(&[], Some("root")), "user root");
        assert_eq!(caller(&[("authorization", "a")], Some("root")), "token a");
        assert_eq!(
            caller(&[("authorization", "a"), ("token", "b")], None),
            "token b"
        );
    }

    /// CVE-2018-16886.
    #[test]
    fn gateway_does_not_lend_its_certificate() {
        let gateway = [("grpcgateway-accept", "*/*")];
        assert_eq!(caller(&gateway, Some("root")), "anonymous");
    }
}
