//! The settings of the HTTP endpoints.

/// The settings of the HTTP endpoints on client URLs. The default is etcd's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpConfig {
    /// `--enable-grpc-gateway`: whether the API is served as JSON under `/v3/`.
    pub json_gateway: bool,
    /// `--cors`: the origins of the web pages that may read responses, such as
    /// `https://example.com`; empty = all.
    pub allowed_origins: Vec<String>,
    /// `--host-whitelist`: the names, without ports, that requests without TLS may have in their
    /// Host header; empty = all.
    pub allowed_hosts: Vec<String>,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            json_gateway: true,
            allowed_origins: Vec::new(),
            allowed_hosts: Vec::new(),
        }
    }
}
