//! The names in certificates, and the keys in the store.

/// The name of the control plane in the registry.
pub const CONTROL_PLANE: &str = "catena-mesh";

/// The application whose documents have the rules.
pub const APPLICATION: &str = "mesh";

/// The first part of the mesh's keys in the store.
pub const KEY_ROOT: &str = "mesh";

/// The SPIFFE id of a service.
pub fn identity(trust_domain: &str, namespace: &str, service: &str) -> String {
    format!("spiffe://{trust_domain}/ns/{namespace}/svc/{service}")
}

/// The service in a SPIFFE id. The rest needs no check: each namespace has its own authority.
pub fn service_of(identity: &str) -> Option<&str> {
    Some(identity.rsplit_once("/svc/")?.1)
}

/// The host name in the certificates of a service, for clients that can check only host names.
pub fn host_name(service: &str) -> String {
    format!("{service}.svc.catena")
}

/// The keys of one namespace.
#[derive(Clone, Debug)]
pub struct Keys(String);

impl Keys {
    /// The keys of this namespace.
    pub fn of(namespace: &str) -> Self {
        Self(format!("/{KEY_ROOT}/v1/{namespace}"))
    }

    /// The certificate of the authority, in PEM format. Members need no other of these keys.
    pub fn certificate(&self) -> String {
        format!("{}/certificate", self.0)
    }

    /// The trust domain, and the sealed key of the authority.
    pub fn authority(&self) -> String {
        format!("{}/authority", self.0)
    }

    /// The secret with which `catena ctl` and the console query the control plane.
    pub fn query_key(&self) -> String {
        format!("{}/query-key", self.0)
    }

    /// The prefix of `SERVICE/DIGEST` for all tokens.
    pub fn tokens(&self) -> String {
        format!("{}/tokens/", self.0)
    }
}
