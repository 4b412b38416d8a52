//! [`Binding`]: the credentials for external account binding (RFC 8555, section 7.3.4).

use std::str::FromStr;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};

/// Proves to a CA that the ACME account belongs to one of its customers.
#[derive(Clone)]
pub struct Binding {
    pub(crate) id: String,
    pub(crate) key: Vec<u8>,
}

/// Parses `ID:KEY`. CAs show the key in either alphabet of Base64, with or without padding.
impl FromStr for Binding {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected the CA's key id and its HMAC key in Base64, as ID:KEY";

        let (id, key) = text.rsplit_once(':').ok_or(EXPECTED)?;
        let key = key
            .trim()
            .trim_end_matches('=')
            .replace('+', "-")
            .replace('/', "_");
        let key = BASE64_URL_SAFE_NO_PAD.decode(key).map_err(|_| EXPECTED)?;

        let id = id.trim().to_owned();
        if id.is_empty() || key.is_empty() {
            return Err(EXPECTED);
        }
        Ok(Self { id, key })
    }
}
