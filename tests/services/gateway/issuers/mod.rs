//! Tokens of identity providers: their claims, their algorithms, and the way to their keys.

mod provider;

use std::{fs, time::Duration};

use catena_app::{
    AuthSource, Identity, Keyring,
    auth::{AuthSettings, Authenticator},
};
use framework::{Cluster, Setup, Target};
use serde_json::{Value, json};

use self::provider::{Provider, RSA_KEY};

const PAGE: &str = include_str!("../../../../docs/gateway/issuers.md");

const RSA_ALGORITHMS: [&str; 6] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];

/// An authenticator with one issuer.
struct Verifier {
    authenticator: Authenticator,
    store: Cluster,
}

impl Verifier {
    async fn start() -> Self {
        let store = Cluster::start(Setup::new(Target::InProcess, 1))
            .await
            .unwrap();
        let authenticator = Authenticator::new(store.members[0].embedded().unwrap(), "default");
        Self {
            authenticator,
            store,
        }
    }

    /// Reads settings with one issuer, whose table has this content in YAML.
    async fn read(&self, issuer: &str) -> AuthSettings {
        self.read_file(&format!("auth: {{ issuers: [{{ {issuer} }}] }}"))
            .await
    }

    async fn read_file(&self, text: &str) -> AuthSettings {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("auth.yaml");
        fs::write(&path, text).unwrap();
        let kv = self.store.members[0].embedded().unwrap();
        AuthSource::File(path)
            .read(kv, "default", Keyring::default())
            .await
            .unwrap()
    }

    /// Applies the public half of these settings, which must accept the same tokens.
    async fn apply(&self, settings: &AuthSettings) {
        let public = self.read_file(&settings.public_file(None).unwrap()).await;
        self.authenticator.apply(public);
    }

    /// Accepts tokens of a provider for the audience `shop`, with `more` settings.
    async fn accept(&self, provider: &Provider, more: &str) {
        let issuer = format!("issuer: '{}', audience: shop, {more}", provider.issuer);
        self.apply(&self.read(&issuer).await).await;
    }

    /// The identity in a token, or the cause that the log shows.
    async fn verify(&self, token: &str) -> Result<Identity, String> {
        let verified = self.authenticator.verify(token).await;
        verified.map_err(|error| error.causes().unwrap())
    }
}

/// For each provider: the header and the claims of an access token, and the scopes that it grants.
fn documented_tokens() -> Value {
    json!([
        ["Keycloak", {"alg": "RS256", "typ": "JWT", "kid": "rs256"}, {
            "aud": ["shop", "account"], "sub": "ann", "typ": "Bearer", "azp": "web", "sid": "1",
            "realm_access": {"roles": ["admin"]}, "scope": "openid email",
            "resource_access": {"shop": {"roles": ["seller"]}, "account": {"roles": ["view-profile"]}},
            "groups": vec!["/company/department/team"; 1000],
        }, ["admin", "seller"]],
        ["Entra ID", {"alg": "RS256", "typ": "JWT", "kid": "rsa"}, {
            "aud": "CLIENT_ID", "sub": "ann", "azp": "web", "tid": "TENANT_ID", "ver": "2.0", "nbf": 1,
            "scp": "orders.read orders.write", "roles": ["admin"],
        }, ["orders.read", "orders.write", "admin"]],
        ["Cognito", {"alg": "RS256", "kid": "rs256"}, {
            "client_id": "CLIENT_ID", "sub": "ann", "token_use": "access", "username": "ann",
            "scope": "shop/read", "cognito:groups": ["admin"],
        }, ["shop/read", "admin"]],
        ["Auth0", {"alg": "RS256", "typ": "JWT", "kid": "rs256"}, {
            "aud": ["https://shop.example.com", "https://TENANT.auth0.com/userinfo"], "sub": "ann",
            "azp": "web", "scope": "openid admin", "permissions": ["read:orders"],
        }, ["read:orders"]],
        ["Logto", {"alg": "ES384", "typ": "at+jwt", "kid": "ec"}, {
            "aud": "https://shop.example.com", "sub": "ann", "client_id": "web", "jti": "1",
            "scope": "read:orders admin",
        }, ["read:orders", "admin"]],
    ])
}

#[tokio::test]
async fn the_documented_settings_accept_the_tokens_of_their_providers() {
    let verifier = Verifier::start().await;
    for case in documented_tokens().as_array().unwrap() {
        let name = case[0].as_str().unwrap();
        let row = PAGE
            .lines()
            .find(|line| line.starts_with(&format!("| {name} |")));
        let cells: Vec<_> = row.unwrap().split('`').skip(1).step_by(2).collect();
        let provider = Provider::start(cells[0].strip_prefix("https://").unwrap()).await;
        let (audience, more) = (cells[1], cells[2..].join(", "));
        let issuer = format!(
            "issuer: '{}', audience: '{audience}', {more}",
            provider.issuer
        );
        verifier.apply(&verifier.read(&issuer).await).await;

        let identity = verifier.verify(&provider.sign(&case[1], &case[2])).await;
        assert_eq!(
            identity.map(|found| json!(found.scopes())),
            Ok(case[3].clone()),
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_published_key_verifies_only_its_algorithms() {
    let (verifier, provider) = (Verifier::start().await, Provider::start("id").await);
    verifier.accept(&provider, "").await;
    let verify = async |alg: &str, kid: &str| {
        let claims = json!({"aud": "shop", "sub": "ann"});
        verifier
            .verify(&provider.sign(&json!({"alg": alg, "kid": kid}), &claims))
            .await
    };
    for alg in RSA_ALGORITHMS {
        verify(alg, "rsa").await.unwrap();
    }
    verify("RS256", "padded").await.unwrap();

    for (alg, kid, expected) in [
        ("PS256", "rs256", "no known key"),
        ("RS256", "enc", "no known key"),
        ("ES256", "ec", "no known key"),
        ("HS256", "rsa", "no known key"),
        ("ES512", "p521", r#"the algorithm "ES512" is not supported"#),
    ] {
        let cause = verify(alg, kid).await.unwrap_err();
        assert!(cause.contains(expected), "{alg}: {cause}");
    }
}

#[tokio::test]
async fn configured_keys_sign_with_each_algorithm_and_the_configured_claims() {
    let verifier = Verifier::start().await;
    let key = json!(RSA_KEY[RSA_KEY.find("-----").unwrap()..]);
    for algorithm in RSA_ALGORITHMS {
        let issuer = format!(
            "issuer: a, audience: shop, keys: [{{ id: a, algorithm: {algorithm}, key: {key} }}], \
             audience-claim: azp, subject-claim: name, scope-claims: [scp, realm.roles]"
        );
        let settings = verifier.read(&issuer).await;
        verifier.apply(&settings).await;

        let scopes = ["not admin".to_owned()];
        let token = settings.sign("ann", &scopes, Duration::from_secs(600));
        let identity = verifier.verify(&token.unwrap()).await.unwrap();
        assert_eq!(
            (identity.subject(), identity.scopes()),
            ("ann", &scopes[..])
        );
    }
}

#[tokio::test]
async fn settings_select_the_claims_and_a_refusal_names_the_claim() {
    let (verifier, provider) = (Verifier::start().await, Provider::start("id").await);
    let cases = json!([
        ["", {"roles": ["admin"]}, []],
        ["", {"aud": null, "client_id": "shop"}, []],
        ["scope-claims: roles", {"roles": ["not admin"], "scope": "a"}, ["not admin"]],
        ["scope-claims: 'https://a.b/roles'", {"https://a.b/roles": "admin"}, ["admin"]],
        ["scope-claims: a.b.c.roles", {"a": {"b.c": {"roles": ["admin"]}}}, ["admin"]],
        ["subject-claim: azp", {"sub": null, "azp": "job"}, []],
        ["", {"sub": null}, "sub is missing"],
        ["", {"sub": 7}, "sub is not a string"],
        ["", {"iss": "other"}, "iss is not accepted: it is \"other\""],
        ["", {"aud": "bank", "client_id": "shop"}, "aud is not accepted: it is \"bank\""],
        ["", {"aud": null, "client_id": "bank"}, "client_id is not accepted"],
        ["", {"aud": null}, "aud is missing"],
        ["audience-claim: aud", {"aud": null, "client_id": "shop"}, "aud is missing"],
        ["audience-claim: client_id", {}, "client_id is missing"],
        ["", {"exp": null}, "exp is missing"],
        ["", {"exp": "soon"}, "exp is not a number"],
        ["", {"exp": 1}, "exp"],
        ["", {"nbf": 1e11}, "nbf is in the future"],
        ["scope-claims: roles", {"roles": [1]}, "roles is neither a string nor a list"],
    ]);

    for case in cases.as_array().unwrap() {
        verifier.accept(&provider, case[0].as_str().unwrap()).await;
        let mut claims = json!({"aud": "shop", "sub": "ann"});
        claims
            .as_object_mut()
            .unwrap()
            .extend(case[1].as_object().unwrap().clone());

        let token = provider.sign(&json!({"alg": "ES384", "kid": "ec"}), &claims);
        match (verifier.verify(&token).await, case[2].as_str()) {
            (Err(cause), Some(expected)) => {
                assert!(
                    cause.contains(&format!("the claim {expected}")),
                    "{case}: {cause}"
                );
            }
            (found, _) => assert_eq!(
                found.map(|found| json!(found.scopes())),
                Ok(case[2].clone())
            ),
        }
    }
}

#[tokio::test]
async fn keys_are_not_taken_from_the_metadata_of_another_issuer_or_a_loop() {
    let (verifier, mut provider) = (Verifier::start().await, Provider::start("id").await);
    // The metadata is at the same URL, but names the issuer without the slash.
    provider.issuer.push('/');

    let token = provider.sign(
        &json!({"alg": "ES384"}),
        &json!({"aud": "shop", "sub": "ann"}),
    );
    let at = |path: &str| format!("jwks-url: '{}{path}'", provider.base);
    for (more, is_accepted) in [
        (String::new(), false),
        (at("loop"), false),
        (at("old/keys"), true),
    ] {
        verifier.accept(&provider, &more).await;
        assert_eq!(verifier.verify(&token).await.is_ok(), is_accepted, "{more}");
    }
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let key = |algorithm: &str, key: &str| json!([{"id": "a", "algorithm": algorithm, "key": key}]);
    let p384 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let encrypted = RSA_KEY.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (name, value, expected) in [
        ("issuer", json!("shop"), "an issuer that is a URL"),
        (
            "issuer",
            json!("https://a.test/?tenant=1"),
            "an issuer that is a URL",
        ),
        ("scope-claims", json!([]), "the name of a claim"),
        ("scope-claims", json!("scp, roles"), "the name of a claim"),
        ("subject-claim", json!(""), "the name of a claim"),
        ("keys", key("ES512", ""), "P-521"),
        ("keys", key("RS256", &encrypted), "not encrypted"),
        (
            "keys",
            key("ES256", &p384.public_key_pem()),
            "a key of the algorithm",
        ),
    ] {
        let mut issuer = json!({"issuer": "https://a.test", "audience": "shop"});
        issuer[name] = value;
        let error = serde_json::from_value::<AuthSettings>(json!({"issuers": [issuer]}));
        let error = error.unwrap_err().to_string();
        assert!(error.contains(expected), "{name}: {error}");
    }
}
