//! The public half of the settings, for services that verify tokens but must not be able to sign them.

use std::collections::BTreeSet;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_middleware::{Error, Result};
use serde_json::{Value, json};

use super::{AuthSettings, Issuer};
use crate::{key::Key, remote_keys::KeySource};

impl AuthSettings {
    /// A settings file that accepts the same tokens and has the same access rules, but has no private
    /// keys and no logins. It is JSON, which is also valid YAML.
    ///
    /// With `jwks_url`, the file names this URL in place of the keys, so it stays valid when the keys
    /// are replaced. Fails if a key is a secret for HS256, which has no public half. Issuers with
    /// `application: true` are left out: their tokens are for the gateway.
    pub fn public_file(&self, jwks_url: Option<&str>) -> Result<String> {
        let issuers = self.issuers.iter().filter(|issuer| !issuer.is_application);
        let with_keys = issuers.clone().filter(|issuer| !issuer.keys.is_empty());
        let names: BTreeSet<_> = with_keys.map(|issuer| &issuer.name).collect();
        if jwks_url.is_some() && names.len() != 1 {
            // A key set does not name issuers, so each issuer could sign the tokens of the others.
            return Err(refusal("a JWKS URL needs exactly one issuer with `keys`"));
        }

        // The first issuer is the default, and needs no setting.
        let mut numbered = issuers.clone().enumerate();
        let plain = numbered.find(|(_, issuer)| issuer.has_plain_subjects);
        let chosen = plain.filter(|(position, _)| *position > 0);

        let issuers = issuers.map(|issuer| public_issuer(issuer, jwks_url));
        let issuers: Vec<_> = issuers.collect::<Result<_>>()?;
        let mut table = json!({"issuers": issuers, "access": self.access.to_settings()});
        table["manage-users"] = json!(self.user_managers);
        if let Some((_, issuer)) = chosen {
            table["plain-subjects"] = json!(issuer.name);
        }

        let checked = serde_json::from_value::<Self>(table.clone());
        checked.map_err(|error| refusal(&error.to_string()))?;
        Ok(format!("{:#}", json!({ "auth": table })))
    }
}

fn public_issuer(issuer: &Issuer, jwks_url: Option<&str>) -> Result<Value> {
    let keys: Vec<_> = issuer.keys.iter().map(public_key).collect::<Result<_>>()?;
    let mut table = json!({"issuer": issuer.name, "audience": issuer.audience});
    match (&issuer.key_source, jwks_url) {
        (None, Some(url)) => table["jwks-url"] = json!(url),
        (None, None) => table["keys"] = json!(keys),
        (Some(KeySource::Discovery { .. }), _) => {}
        (Some(KeySource::KeySet(url)), _) => {
            table["jwks-url"] = json!(url.to_string());
            table["keys"] = json!(keys);
        }
    }

    if let Some(name) = &issuer.token_header {
        table["token-header"] = json!(name.as_str());
    }

    let names = &issuer.claim_names;
    if let Some(name) = &names.audience {
        table["audience-claim"] = json!(name);
    }
    if let Some(name) = &names.subject {
        table["subject-claim"] = json!(name);
    }
    if !names.scopes.is_empty() {
        table["scope-claims"] = json!(names.scopes);
    }
    Ok(table)
}

/// A key in the settings, with its public half in PEM format.
fn public_key(key: &Key) -> Result<Value> {
    let Some(der) = key.verifying.to_key_info() else {
        return Err(refusal(
            "a secret for HS256 has no public half: replace it with a key for ES256, as `catena \
             ctl auth init` creates it",
        ));
    };
    let text = BASE64_STANDARD.encode(der);
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{text}\n-----END PUBLIC KEY-----\n");
    Ok(json!({"id": key.id, "algorithm": key.verifying.algorithm().to_string(), "key": pem}))
}

fn refusal(message: &str) -> Error {
    Error::new(400, "NO_PUBLIC_SETTINGS", message.to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};

    use super::*;
    use crate::{clock::now, token::verify};

    fn settings(issuers: &[&str], algorithm: &str, key: &str) -> AuthSettings {
        let keys = json!([{"id": "1", "algorithm": algorithm, "key": key}]);
        let issuer = |name| json!({"issuer": name, "audience": "shop", "keys": keys});
        let issuers: Vec<_> = issuers.iter().map(issuer).collect();
        let access = json!([{"path": "/news/:id", "methods": ["GET"], "public": true}]);
        serde_json::from_value(json!({"issuers": issuers, "access": access, "login": {}})).unwrap()
    }

    fn read(file: &str) -> AuthSettings {
        let mut file: Value = serde_json::from_str(file).unwrap();
        serde_json::from_value(file["auth"].take()).unwrap()
    }

    #[test]
    fn public_settings_verify_tokens_and_cannot_sign_them() {
        for (name, algorithm) in [
            ("ES256", &PKCS_ECDSA_P256_SHA256),
            ("ES384", &PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &PKCS_ED25519),
        ] {
            let key = KeyPair::generate_for(algorithm).unwrap().serialize_pem();
            let private = settings(&["one"], name, &key);
            let file = private.public_file(None).unwrap();
            let public = read(&file);
            let token = private.sign("ann", &[], Duration::from_secs(60)).unwrap();
            let issuer = &public.issuers[0];
            let keys = issuer.keys.iter().map(|key| (issuer, key));
            assert_eq!(verify(&token, keys, now()).unwrap().subject(), "ann");
            assert!(public.signing_key().is_none(), "{name}");
            assert_eq!(public.access.to_settings(), private.access.to_settings());
            assert_eq!(public.public_file(None).unwrap(), file);
        }
    }

    #[test]
    fn a_url_replaces_the_keys_of_a_single_issuer() {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .unwrap()
            .serialize_pem();
        let url = "https://shop.example.com/.well-known/jwks.json";
        let one = settings(&["one"], "ES256", &key);
        let public = read(&one.public_file(Some(url)).unwrap());
        assert_eq!(public.issuers[0].key_source, KeySource::key_set(url));
        assert!(public.issuers[0].keys.is_empty());
        assert!(one.public_file(Some("shop.example.com")).is_err());
        let two = settings(&["one", "two"], "ES256", &key);
        assert!(two.public_file(Some(url)).is_err());
    }

    #[test]
    fn public_settings_keep_the_choice_of_plain_subjects() {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let keys = json!([{"id": "1", "algorithm": "ES256", "key": key.serialize_pem()}]);
        let issuers =
            ["one", "two"].map(|name| json!({"issuer": name, "audience": "shop", "keys": keys}));
        let table = json!({"issuers": issuers, "plain-subjects": "two"});
        let private: AuthSettings = serde_json::from_value(table).unwrap();

        let public = read(&private.public_file(None).unwrap());
        assert_eq!(public.issuers[0].user_id("ann"), "one|ann");
        assert_eq!(public.issuers[1].user_id("ann"), "ann");
    }

    #[test]
    fn secrets_are_never_written() {
        let settings = settings(&["one"], "HS256", "0123456789abcdef0123456789abcdef");
        for url in [None, Some("https://shop.example.com/keys")] {
            let error = settings.public_file(url).unwrap_err();
            assert!(error.message().contains("no public half"), "{error}");
        }
    }
}
