//! [`MemberOptions`]: the settings of a member beside [`ServerConfig`](crate::ServerConfig).

use crate::{AuditConfig, AuthConfig, HttpConfig, MemberTls, RecoveryConfig};

/// Settings for [`Member::start_with`](crate::Member::start_with).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemberOptions {
    /// Certificates, and the URLs that use TLS.
    pub tls: MemberTls,
    /// `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost`.
    pub auth: AuthConfig,
    /// The JSON gateway, CORS and the Host check.
    pub http: HttpConfig,
    /// `--socket-reuse-port`: other processes of the same user may listen on the same ports.
    pub reuse_port: bool,
    /// Corruption checks, the log directory, and `--force-new-cluster`.
    pub recovery: RecoveryConfig,
    /// The audit log; `None` if it is off.
    pub audit: Option<AuditConfig>,
    /// Whether clients wait until `Member::enable_auth` has had its effect.
    #[doc(hidden)]
    pub waits_for_auth: bool,
}
