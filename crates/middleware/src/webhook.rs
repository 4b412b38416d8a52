//! [`WebhookKeys`]: signs webhooks as the specification Standard Webhooks says.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD},
};
use http::request::Builder;
use ring::hmac;

const KEY_BYTES_MIN: usize = 24;

/// The keys of one receiver. During a rotation there are several, and each signs every webhook.
#[derive(Clone, Debug)]
pub struct WebhookKeys(Vec<hmac::Key>);

impl WebhookKeys {
    /// Reads one or more secrets, separated by spaces. The error does not quote them.
    pub fn parse(secrets: &str) -> Result<Self, String> {
        let key = |secret: &str| {
            let text = secret.strip_prefix("whsec_").unwrap_or(secret);
            let bytes = BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('='));
            let bytes = bytes.ok().filter(|bytes| bytes.len() >= KEY_BYTES_MIN)?;
            Some(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
        };
        let keys: Option<Vec<_>> = secrets.split_whitespace().map(key).collect();
        let keys = keys.filter(|keys| !keys.is_empty()).ok_or(
            "expected at least 24 bytes in base64, such as the output of `openssl rand -base64 32`",
        )?;
        Ok(Self(keys))
    }

    /// Adds the headers of an attempt. All attempts to deliver a webhook must have the same `id`.
    pub fn sign(&self, request: Builder, id: &str, body: &[u8]) -> Builder {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = now.unwrap_or_default().as_secs();
        request
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", self.signatures(id, seconds, body))
    }

    fn signatures(&self, id: &str, seconds: u64, body: &[u8]) -> String {
        let signed = [format!("{id}.{seconds}.").as_bytes(), body].concat();
        let sign = |key| format!("v1,{}", BASE64_STANDARD.encode(hmac::sign(key, &signed)));
        Vec::from_iter(self.0.iter().map(sign)).join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the specification's reference libraries.
    #[test]
    fn each_key_signs_as_standard_webhooks_says() {
        let signatures = |secrets: &str| {
            let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", br#"{"test": 2432232314}"#);
            let keys = WebhookKeys::parse(secrets).unwrap();
            keys.signatures(id, 1_614_265_330, body)
        };

        let (old, new) = ("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "A".repeat(32));
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(signatures(old), expected);

        let both = format!("{} {expected}", signatures(&new));
        assert_eq!(signatures(&format!("{new} {old}")), both);

        let unpadded = "A".repeat(43);
        assert_eq!(signatures(&unpadded), signatures(&format!("{unpadded}=")));

        for secrets in ["", " ", "whsec_YQ==", &format!("{old} ?")] {
            assert!(WebhookKeys::parse(secrets).is_err(), "{secrets}");
        }
    }
}
