//! Revoked tokens stay revoked when the store loses their keys.

use std::sync::Arc;

use catena_app::auth::{
    Account, Accounts, AuthSettings, Authenticator, LOGIN_FAILED, ProgramTokens, revoke,
};
use catena_client::{Kv, request};
use framework::{fake_store::FakeStore, wait_until};
use serde_json::json;

use super::fixture::{SECRET, STEP_TIMEOUT, TestGateway};

const REVOKED: &str = "/auth/v1/default/revoked/";

fn settings() -> AuthSettings {
    let key = json!({"id": "one", "algorithm": "HS256", "key": SECRET});
    let issuer = json!({"issuer": "test", "audience": "test", "keys": [key]});
    serde_json::from_value(json!({"issuers": [issuer], "login": {}})).unwrap()
}

fn start(kv: &Arc<dyn Kv>) -> Authenticator {
    let process = Authenticator::new(kv.clone(), "default");
    process.apply(settings());
    process
}

async fn sign(programs: &ProgramTokens, subject: &str) -> String {
    let settings = settings();
    let token = programs.sign(&settings, subject, &[], STEP_TIMEOUT).await;
    token.unwrap()
}

/// T3.
#[tokio::test]
async fn running_process_keeps_lost_revocations_and_writes_them_back() {
    for is_restore in [false, true] {
        let store = FakeStore::new();
        let kv = store.kv();
        let accounts = Accounts::new(kv.clone(), "default");
        let programs = ProgramTokens::new(kv.clone(), "default");
        let mallory = Account {
            name: "mallory".to_owned(),
            scopes: Vec::new(),
        };
        accounts.put(&mallory, "secret".to_owned()).await.unwrap();

        let running = start(&kv);
        let session = running.log_in("mallory", "secret".into(), None).await;
        let access = session.unwrap().access;
        let stolen = sign(&programs, "prometheus").await;
        let tokens = [access, sign(&programs, "contractor").await, stolen];
        let backup = store.backup();

        accounts.delete("mallory").await.unwrap();
        programs.revoke_subject("contractor").await.unwrap();
        revoke(&*kv, "default", &tokens[2]).await.unwrap();
        let is_refused = async || running.verify(&tokens[2]).await.err();
        let refused = wait_until("the last revocation applies", STEP_TIMEOUT, is_refused);
        refused.await.unwrap();

        if is_restore {
            store.restore(backup);
        } else {
            let deleted = kv.delete_range(request::delete_prefix(REVOKED)).await;
            assert_eq!(deleted.unwrap().deleted, 3);
        }
        let are_back = async || (store.count(REVOKED) == 3).then_some(());
        let written = wait_until("the revocations are back", STEP_TIMEOUT, are_back);
        written.await.unwrap();

        let new = sign(&programs, "contractor").await;
        for process in [&running, &start(&kv)] {
            for token in &tokens {
                assert!(process.verify(token).await.is_err());
            }
            process.verify(&new).await.unwrap();
            let login = process.log_in("mallory", "secret".into(), None).await;
            assert!(login.unwrap_err().is(&LOGIN_FAILED));
        }

        accounts.put(&mallory, "new".to_owned()).await.unwrap();
        let login = running.log_in("mallory", "new".into(), None).await;
        running.verify(&login.unwrap().access).await.unwrap();
    }
}

#[tokio::test]
async fn only_a_change_of_an_account_ends_its_sessions() {
    let gateway = TestGateway::with_authentication().await;
    let authenticator = gateway.app.authenticator().unwrap();
    let accounts = Accounts::new(gateway.app.kv(), "default");
    let ann = |scopes: &[&str]| Account {
        name: "ann".to_owned(),
        scopes: scopes.iter().map(|scope| (*scope).to_owned()).collect(),
    };
    let put = async |scopes: &[&str], password: &str| {
        accounts
            .put_if_changed(&ann(scopes), password.to_owned())
            .await
            .unwrap()
    };
    let log_in = async || authenticator.log_in("ann", "secret".to_owned(), None).await;

    assert!(accounts.set_scopes(&ann(&["a"])).await.is_err());
    assert!(put(&["a", "b"], "secret").await);
    let session = log_in().await.unwrap();

    assert!(!put(&["b", "a"], "secret").await);
    assert!(!accounts.set_scopes(&ann(&["a", "b"])).await.unwrap());
    let session = authenticator.refresh(&session.refresh).await.unwrap();

    assert!(accounts.set_scopes(&ann(&["a"])).await.unwrap());
    assert!(authenticator.refresh(&session.refresh).await.is_err());
    assert_eq!(accounts.list().await.unwrap(), [ann(&["a"])]);
    log_in().await.unwrap();

    assert!(put(&["a"], "other").await);
    assert!(log_in().await.is_err());
}
