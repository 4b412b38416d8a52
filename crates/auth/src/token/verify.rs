//! Verifies a token: signature, issuer, audience and times.
//!
//! The key decides which algorithm is used; the header must name the same one. So neither `none`
//! nor a public key that is used as an HMAC secret can pass.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};

use super::{
    Claims, InvalidToken,
    claims::{Header, parse},
};
use crate::{
    Identity, all_claims::AllClaims, excerpt::excerpt, identity::VerifiedClaims, key::Key,
    settings::Issuer, signatures::parse_algorithm,
};

/// The tolerated difference between the clocks of two machines, in seconds.
pub(crate) const LEEWAY_SECS: i64 = 30;

/// The values of the header `typ` for access tokens: RFC 7519 and RFC 9068.
const TYPES: [&str; 4] = ["jwt", "application/jwt", "at+jwt", "application/at+jwt"];

/// Verifies a token. `keys` are all trusted keys, each with its issuer, and `now` is the time in
/// seconds since 1970.
pub(crate) fn verify<'a>(
    token: &str,
    keys: impl Iterator<Item = (&'a Issuer, &'a Key)>,
    now: i64,
) -> Result<Identity, InvalidToken> {
    let (message, signature) = token
        .rsplit_once('.')
        .ok_or(InvalidToken::Malformed("it does not have three parts"))?;
    let (header, claims) = message
        .split_once('.')
        .filter(|(_, claims)| !claims.contains('.'))
        .ok_or(InvalidToken::Malformed("it does not have three parts"))?;
    let header: Header = parse(header).ok_or(InvalidToken::Malformed("its header is invalid"))?;
    if header.crit.is_some() {
        return Err(InvalidToken::Malformed("it has an unknown extension"));
    }

    let is_access_token = |typ: &String| TYPES.iter().any(|known| typ.eq_ignore_ascii_case(known));
    if !header.typ.as_ref().is_none_or(is_access_token) {
        return Err(InvalidToken::Malformed("it is not an access token"));
    }

    let algorithm = parse_algorithm(&header.alg);
    let algorithm = algorithm.ok_or_else(|| InvalidToken::Algorithm(excerpt(&header.alg)))?;
    let claims =
        parse(claims).ok_or(InvalidToken::Malformed("its claims are not a JSON object"))?;
    let claims = Claims::new(claims)?;

    // No key accepts an empty signature.
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap_or_default();
    let mut refused = InvalidToken::UnknownKey;
    for (issuer, key) in keys {
        let is_named = header.kid.as_ref().is_none_or(|id| *id == key.id);
        // Issuers can have the same keys, or other keys with the same ids.
        if !issuer.is_named(&claims.iss) || !is_named || algorithm != key.verifying.algorithm() {
            continue;
        }
        if !key.verify(message.as_bytes(), &signature) {
            // Without a key id, the token can be signed with a key that is not known yet.
            if header.kid.is_some() {
                refused = InvalidToken::Signature;
            }
            continue;
        }

        // The settings can list an issuer several times, with different audiences.
        match claims.check_audience(&issuer.claim_names, &issuer.audience) {
            Ok(()) => return check_claims(claims, issuer, now),
            Err(invalid) => refused = invalid,
        }
    }
    Err(refused)
}

/// Checks the claims of a token that the issuer has signed.
pub(crate) fn check_claims(
    claims: Claims,
    issuer: &Issuer,
    now: i64,
) -> Result<Identity, InvalidToken> {
    claims.check_audience(&issuer.claim_names, &issuer.audience)?;
    if claims.exp + LEEWAY_SECS <= now {
        return Err(InvalidToken::Expired);
    }

    for (name, begins) in [("nbf", claims.nbf), ("iat", claims.iat)] {
        if begins.is_some_and(|begins| begins > now + LEEWAY_SECS) {
            return Err(InvalidToken::claim(name, "is in the future"));
        }
    }

    let subject = claims.subject(issuer)?;
    let scopes = if issuer.is_application {
        Vec::new()
    } else {
        claims.scopes(&issuer.claim_names)?
    };
    Ok(Identity::new(VerifiedClaims {
        token_revocation_id: claims.token_revocation_id(),
        session_revocation_id: claims.session_revocation_id(),
        subject_stamps: claims.subject_stamps(&subject, issuer),
        user_id: issuer.user_id(&subject),
        imitates_prefix: issuer.imitates_prefix(&subject),
        subject_claim: issuer.claim_names.subject.clone(),
        subject,
        scopes,
        expires: claims.exp + LEEWAY_SECS,
        issuer: issuer.name.clone(),
        all: AllClaims::new(&claims.all),
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::{AuthSettings, clock::now};

    /// Issuers with the same key.
    fn settings(names: &[&str]) -> AuthSettings {
        let key =
            json!({"id": "1", "algorithm": "HS256", "key": "0123456789abcdef0123456789abcdef"});
        let issuers = names.iter();
        let issuers =
            issuers.map(|name| json!({"issuer": name, "audience": "shop", "keys": [key]}));
        serde_json::from_value(json!({"issuers": issuers.collect::<Vec<_>>()})).unwrap()
    }

    #[test]
    fn token_without_a_key_id_can_have_an_unknown_key() {
        let settings = settings(&["one"]);
        let issuer = &settings.issuers[0];
        let encode = |part: serde_json::Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
        let claims = json!({"iss": "one", "aud": "shop", "sub": "ann", "exp": now() + 60});
        let claims = encode(claims);
        for (header, expected) in [
            (json!({"alg": "HS256"}), InvalidToken::UnknownKey),
            (json!({"alg": "HS256", "kid": "1"}), InvalidToken::Signature),
        ] {
            let token = format!("{}.{claims}.AAAA", encode(header));
            let keys = issuer.keys.iter().map(|key| (issuer, key));
            assert_eq!(verify(&token, keys, now()), Err(expected));
        }
    }

    /// Y3.
    #[test]
    fn token_keeps_the_generations_of_its_login() {
        let settings = settings(&["one"]);
        let at_login = crate::revocation::TokenGenerations {
            account: 3,
            subject: 5,
        };
        let token =
            settings.sign_for_login("ann", &[], Duration::from_secs(60), None, Some(at_login));

        let claims = Claims::unverified(&token.unwrap()).unwrap();
        let stamps = claims.subject_stamps("ann", &settings.issuers[0]).unwrap();
        assert_eq!(
            stamps.map(|stamp| stamp.generation),
            [3, 5],
            "a clock decides"
        );
    }

    #[test]
    fn scopes_can_have_several_names() {
        let settings = settings(&["one"]);
        for names in [&["scope"][..], &["scp"], &["scopes"], &["scope", "scp"]] {
            let mut claims = json!({"iss": "one", "aud": "shop", "sub": "ann", "exp": now() + 60});
            for name in names {
                claims[name] = json!("read write");
            }
            let claims = Claims::new(serde_json::from_value(claims).unwrap()).unwrap();
            let identity = check_claims(claims, &settings.issuers[0], now()).unwrap();
            assert_eq!(identity.scopes(), ["read", "write"], "{names:?}");
        }
    }

    #[test]
    fn issuer_can_be_listed_once_for_each_audience() {
        let token = settings(&["one"]).sign("ann", &[], Duration::from_secs(60));
        let token = token.unwrap();
        let mut issuers = settings(&["one", "one"]).issuers.to_vec();
        issuers[0].audience = vec!["blog".to_owned()];
        let keys = || issuers.iter().map(|issuer| (issuer, &issuer.keys[0]));
        assert_eq!(verify(&token, keys(), now()).unwrap().subject(), "ann");
        let refused = verify(&token, keys().take(1), now());
        assert_eq!(refused, Err(InvalidToken::not_accepted("aud", "shop")));
    }

    #[test]
    fn issuers_can_have_the_same_key() {
        let accepted = settings(&["one", "two"]);
        let issuers = accepted.issuers.iter();
        let keys = issuers.flat_map(|issuer| issuer.keys.iter().map(move |key| (issuer, key)));
        for (name, is_accepted) in [("one", true), ("two", true), ("three", false)] {
            let signed = settings(&[name]).sign("ann", &[], Duration::from_secs(60));
            let identity = verify(&signed.unwrap(), keys.clone(), now());
            let issuer = identity.as_ref().map(Identity::issuer);
            assert_eq!(issuer == Ok(name), is_accepted, "{identity:?}");
        }
    }
}
