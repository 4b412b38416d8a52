//! The settings of the HTTP endpoints.

/// The settings of the HTTP endpoints on client URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpConfig {
    /// `--enable-grpc-gateway`: whether the API is served as JSON under `/v3/`.
    pub json_gateway: bool,
    /// `--cors`: the origins of the web pages that may read responses, such as
    /// `https://example.com`; empty = all.
    pub allowed_origins: Vec<String>,
    /// Whether all web pages may use the JSON gateway if `allowed_origins` is empty. They may in etcd,
    /// so any page can write to a store on localhost. Here that needs an explicit `--cors '*'`.
    pub allows_any_page: bool,
    /// `--host-whitelist`: the names, without ports, that requests without TLS may have in their
    /// Host header; empty = all.
    pub allowed_hosts: Vec<String>,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            json_gateway: true,
            allowed_origins: Vec::new(),
            allows_any_page: false,
            allowed_hosts: Vec::new(),
        }
    }
}
