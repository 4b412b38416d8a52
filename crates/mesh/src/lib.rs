//! Internal: what every member of the mesh needs, with or without a sidecar.
//!
//! ```text
//!   token file ─► Member ── token and public key ──► control plane
//!                   │ ◄──────── certificate ────────────┘
//!                   ▼
//!              Credentials: files that rustls, Envoy and gRPC read again after each renewal
//!
//!   documents ─► Rules ─► Condition: evaluated by `catena-app`, or translated for Envoy
//! ```
//!
//! The store is the root of trust: it has the authority's certificate, the digests of the tokens,
//! and the rules. Private keys never leave the machine of their member.

mod control_plane;
mod credentials;
mod documents;
mod member;
mod names;
mod rules;
mod token;

pub use control_plane::{CERTIFICATES_PATH, CertificateRequest, ControlPlane, Issued};
pub use credentials::{AUTHORITY_FILE, CERTIFICATE_FILE, Credentials, IDENTITY_FILE};
pub use documents::Followed;
pub use member::Member;
pub use names::{APPLICATION, CONTROL_PLANE, KEY_ROOT, Keys, host_name, identity, service_of};
pub use rules::{Call, Condition, PathRegex, Rules, ServiceRules, header_spellings};
pub use token::Token;
