//! A change of an account, or a revocation by subject, ends all earlier tokens and no later ones.

use std::{
    fs,
    path::Path,
    pin::pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_app::auth::{
    AUTH_NOT_READY, Account, Accounts, Authenticator, ProgramTokens, TOKEN_INVALID,
};
use catena_client::{Remote, request};
use framework::{Cluster, Setup, Target, wait_until};
use futures_util::FutureExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use ring::hmac;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::fixture::{SECRET, STEP_TIMEOUT, TestGateway};

/// A token with only the standard claims, as 0.4.0 and other issuers sign it.
fn plain_token(issuer: &str, subject: &str) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let claims =
        json!({"iss": issuer, "aud": "test", "sub": subject, "iat": now, "exp": now + 900});
    let parts = [json!({"alg": "HS256"}), claims];
    let signed = parts
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    let signature = BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    format!("{signed}.{signature}")
}

#[tokio::test]
async fn earlier_tokens_end_in_all_processes() {
    let gateway = TestGateway::with_authentication().await;
    let settings = gateway.set_access(json!([]));
    let (kv, running) = (gateway.app.kv(), gateway.app.authenticator().unwrap());
    let accounts = Accounts::new(kv.clone(), "default");
    let programs = ProgramTokens::new(kv.clone(), "default");
    for name in ["deleted", "replaced", "revoked"] {
        gateway.log_in(name, &["admin"]).await;
        let session = running.log_in(name, "secret".into(), None).await.unwrap();
        let nacos = running.log_in_without_session(name, "secret".into(), None);
        let tokens = [
            session.access,
            nacos.await.unwrap().0,
            plain_token("test", name),
            settings.sign(name, &[], STEP_TIMEOUT).unwrap(),
        ];
        let others = [plain_token("other", name), plain_token("test", "ann")];
        let identity = running.verify(&tokens[0]).await.unwrap();
        let job = running.save(&identity).unwrap();
        let mut stream = pin!(running.wait_until_revoked(&identity));
        assert!(stream.as_mut().now_or_never().is_none());

        match name {
            "deleted" => assert!(accounts.delete(name).await.unwrap()),
            "replaced" => drop(gateway.log_in(name, &["admin"]).await),
            _ => assert_eq!(programs.revoke_subject(name).await.unwrap(), 0),
        }
        timeout(STEP_TIMEOUT, stream).await.unwrap();
        if name == "deleted" {
            gateway.log_in(name, &["admin"]).await;
        }
        let new = running.log_in(name, "secret".into(), None).await.unwrap();
        let renewed = running.refresh(&new.refresh).await.unwrap();
        let started_later = Authenticator::new(kv.clone(), "default");
        started_later.apply(settings.clone());
        for process in [&started_later, &running] {
            for token in &tokens {
                assert!(process.verify(token).await.unwrap_err().is(&TOKEN_INVALID));
            }
            for token in others.iter().chain([&new.access, &renewed.access]) {
                process.verify(token).await.unwrap();
            }
        }
        assert!(running.restore(&job, STEP_TIMEOUT).await.is_err(), "{name}");
        assert!(running.refresh(&session.refresh).await.is_err(), "{name}");
    }
}

/// Y3. Each revocation is rewritten as if its command had a clock that is years behind or ahead.
#[tokio::test]
async fn exactly_the_tokens_after_the_last_revocation_work_whatever_the_clocks_say() {
    let gateway = TestGateway::with_authentication().await;
    let settings = gateway.set_access(json!([]));
    let kv = gateway.app.kv();
    // A running process would undo the rewrite, so this is not the gateway's namespace.
    let programs = ProgramTokens::new(kv.clone(), "clocks");
    // A new process has read all revocations, and has counted no logins.
    let process = || {
        let process = Authenticator::new(kv.clone(), "clocks");
        process.apply(settings.clone());
        process
    };
    let bob = Account {
        name: "bob".to_owned(),
        scopes: Vec::new(),
    };
    let accounts = Accounts::new(kv.clone(), "clocks");
    accounts.put(&bob, "secret".to_owned()).await.unwrap();

    let mut random = StdRng::seed_from_u64(1);
    let mut generation = 0;
    for _ in 0..6 {
        let running = process();
        let mut session = running.log_in("bob", "secret".into(), None).await.unwrap();
        for _ in 0..random.random_range(0..3) {
            session = running.refresh(&session.refresh).await.unwrap();
        }
        let program = programs
            .sign(&settings, "bob", &[], STEP_TIMEOUT)
            .await
            .unwrap();
        for token in [&session.access, &program] {
            assert!(
                running.verify(token).await.is_ok(),
                "a new token is refused"
            );
        }

        drop(running);
        programs.revoke_subject("bob").await.unwrap();
        generation += random.random_range(500_000_000_000..1_000_000_000_000_u64);
        let all = request::get_prefix("/auth/v1/clocks/revoked/");
        let revocations = kv.range(all).await.unwrap().kvs;
        let last = revocations
            .iter()
            .max_by_key(|pair| pair.view().mod_revision)
            .unwrap();
        let value = json!({ "generation": generation }).to_string();
        kv.put(request::put(last.key(), value)).await.unwrap();

        let later = process();
        for token in [&session.access, &program] {
            assert!(later.verify(token).await.is_err(), "a revoked token works");
        }
        assert!(later.refresh(&session.refresh).await.is_err());
    }
}

/// Y4.
#[tokio::test]
async fn recovered_account_gets_no_session_back() {
    let gateway = TestGateway::with_authentication().await;
    let running = gateway.app.authenticator().unwrap();
    gateway.log_in("bob", &[]).await;
    let session = running.log_in("bob", "secret".into(), None).await.unwrap();
    let key = request::get("/auth/v1/default/accounts/bob");
    let saved = gateway.app.kv().range(key).await.unwrap().kvs[0].value();

    let accounts = Accounts::new(gateway.app.kv(), "default");
    accounts.delete("bob").await.unwrap();
    accounts.recover("bob", &saved).await.unwrap();

    assert!(
        running.refresh(&session.refresh).await.is_err(),
        "the session has returned"
    );
    let new = running.log_in("bob", "secret".into(), None).await.unwrap();
    running.verify(&new.access).await.unwrap();
}

#[tokio::test]
async fn a_process_that_starts_without_the_store_accepts_no_revoked_token() {
    let gateway = TestGateway::with_authentication().await;
    let (settings, kv) = (gateway.set_access(json!([])), gateway.app.kv());
    let (revoked, valid) = (plain_token("test", "bob"), plain_token("test", "ann"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cache.revoked");
    let saved_after = async |previous: Option<Vec<u8>>| {
        while fs::read(&file).ok() == previous {
            sleep(Duration::from_millis(20)).await;
        }
        fs::read(&file).ok()
    };
    let last_run = Authenticator::with_cache_file(kv.clone(), "default", Some(file.clone()));
    let empty = timeout(STEP_TIMEOUT, saved_after(None)).await.unwrap();
    let programs = ProgramTokens::new(kv.clone(), "default");
    programs.revoke_subject("bob").await.unwrap();
    timeout(STEP_TIMEOUT, saved_after(empty)).await.unwrap();
    drop(last_run);

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = [format!("http://{}", silent.local_addr().unwrap())];
    let start = |file: Option<&Path>| {
        let kv = Arc::new(Remote::builder(&endpoints).connect().unwrap());
        let process = Authenticator::with_cache_file(kv, "default", file.map(Into::into));
        process.apply(settings.clone());
        process
    };
    let process = start(Some(&file));
    let loaded = async {
        while process
            .verify(&valid)
            .await
            .is_err_and(|error| error.is(&AUTH_NOT_READY))
        {}
    };
    timeout(STEP_TIMEOUT, loaded).await.unwrap();
    process.verify(&valid).await.unwrap();
    assert!(
        process
            .verify(&revoked)
            .await
            .unwrap_err()
            .is(&TOKEN_INVALID)
    );

    let damaged = dir.path().join("damaged");
    fs::write(&damaged, "{").unwrap();
    for file in [None, Some(&*damaged)] {
        assert!(
            start(file)
                .verify(&revoked)
                .await
                .unwrap_err()
                .is(&AUTH_NOT_READY)
        );
    }
}

#[tokio::test]
async fn a_member_without_a_quorum_supplies_the_revocations() {
    let gateway = TestGateway::with_authentication().await;
    let settings = gateway.set_access(json!([]));
    let (revoked, valid) = (plain_token("test", "bob"), plain_token("test", "ann"));
    let mut store = Cluster::start(Setup::new(Target::Catena, 3)).await.unwrap();
    let kv = Arc::new(
        Remote::builder(&[store.members[0].endpoint()])
            .connect()
            .unwrap(),
    );
    let programs = ProgramTokens::new(kv.clone(), "default");
    programs.revoke_subject("bob").await.unwrap();
    for member in &mut store.members[1..] {
        member.kill().unwrap();
    }

    let dir = tempfile::tempdir().unwrap();
    let outdated = dir.path().join("cache.revoked");
    fs::write(&outdated, r#"{"generations": []}"#).unwrap();
    for file in [None, Some(outdated)] {
        let process = Authenticator::with_cache_file(kv.clone(), "default", file);
        process.apply(settings.clone());
        let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
            let error = process.verify(&revoked).await.err()?;
            error.is(&TOKEN_INVALID).then_some(())
        });
        refused.await.unwrap();
        process.verify(&valid).await.unwrap();
    }
}

/// The account was written by 0.4.0, or on a machine whose clock is far ahead.
#[tokio::test]
async fn logins_work_and_end_with_any_stored_generation() {
    let gateway = TestGateway::with_authentication().await;
    let (kv, authenticator) = (gateway.app.kv(), gateway.app.authenticator().unwrap());
    let key = "/auth/v1/default/accounts/ann";
    gateway.log_in("ann", &[]).await;

    let stored = kv.range(request::get(key)).await.unwrap();
    let stored: Value = serde_json::from_slice(&stored.kvs[0].view().value).unwrap();
    for mut account in [
        json!({"scopes": [], "generation": 1_u64 << 50}),
        json!({"scopes": []}),
    ] {
        account["password"] = stored["password"].clone();
        kv.put(request::put(key, account.to_string()))
            .await
            .unwrap();
        let tokens = authenticator.log_in("ann", "secret".into(), None).await;
        let identity = authenticator.verify(&tokens.unwrap().access).await.unwrap();
        Accounts::new(kv.clone(), "default")
            .delete("ann")
            .await
            .unwrap();
        let revoked = authenticator.wait_until_revoked(&identity);
        timeout(STEP_TIMEOUT, revoked).await.unwrap();
    }
}
