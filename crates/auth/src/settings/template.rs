//! A settings file with a new key.

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_middleware::{Error, Result};

use crate::{AuthSettings, signatures::generate_key};

/// The length of a line of a PEM file.
const LINE_BYTES: usize = 64;

impl AuthSettings {
    /// A settings file in YAML for an issuer with a new key, and with logins. The issuer's name is
    /// also the audience.
    pub fn template(issuer: &str) -> Result<String> {
        let key = generate_key().map_err(|_unspecified| Error::internal("no random numbers"))?;
        let key = BASE64_STANDARD.encode(key);
        let lines: Vec<&str> = key
            .as_bytes()
            .chunks(LINE_BYTES)
            .filter_map(|line| std::str::from_utf8(line).ok())
            .collect();
        let key = lines.join("\n            ");

        // JSON's strings are valid in YAML.
        let issuer = serde_json::to_string(issuer).map_err(Error::internal)?;
        Ok(format!(
            r#"auth:
  issuers:
    - issuer: {issuer}
      audience: {issuer}
      keys:
        - id: "1"
          algorithm: ES256
          key: |
            -----BEGIN PRIVATE KEY-----
            {key}
            -----END PRIVATE KEY-----
  login:
    access-ttl: 15m
    refresh-ttl: 168h
  # Reading, listing, changing and deleting users needs one of these scopes.
  manage-users: [admin]
  # access:
  #   - {{ path: "/reports/{{*rest}}", scopes: [support, admin] }}
  #   - {{ path: "/news/{{*rest}}", public: true }}
"#
        ))
    }
}
