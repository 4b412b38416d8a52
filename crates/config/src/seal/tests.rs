use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{envelope::FORMAT, keyring::SECRET_BYTES_MAX, *};
use crate::{DocumentName, Error, Result};

fn keys() -> Keyring {
    Keyring::parse(&Keyring::generate()).unwrap()
}

fn name() -> DocumentName {
    DocumentName::new("prod", "user", "main.toml").unwrap()
}

fn unsealer(keys: &Keyring) -> Unsealer {
    Unsealer {
        keys: keys.clone(),
        ns: "prod".to_owned(),
        is_dry_run: false,
    }
}

fn fault(opened: Result<Option<Value>>) -> SealError {
    match opened {
        Err(Error::Sealed { path, fault }) => {
            assert_eq!(path, "db.password");
            fault
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn sealed_values_can_only_be_unsealed_at_their_place() {
    let keys = keys();
    let secret = "hunter2 ${db.user} $${x} ü";
    let sealed = keys.seal(&name(), "db.password", secret).unwrap();
    assert!(!sealed.contains("hunter2"));
    let tree = json!({"db": {"password": sealed, "user": "${x}", "port": 1}, "list": ["a"]});
    let opened = unsealer(&keys)
        .unseal(Some("user/main.toml"), &tree)
        .unwrap();
    let opened = opened.unwrap();
    assert_eq!(opened["db"]["user"], "${x}");
    assert_eq!(opened["db"]["port"], 1);
    // Resolving placeholders does not change secrets.
    let resolved = crate::tree::resolve(&json!({
        "x": "a", "db": opened["db"].clone()
    }));
    let resolved = resolved.unwrap();
    assert_eq!(resolved["db"]["password"], secret);
    assert_eq!(resolved["db"]["user"], "a");

    let failed = SealError::decryption_failed(keys.ids().next().unwrap());
    let opened = |ns: &str, document: &str| {
        let unsealer = Unsealer {
            ns: ns.to_owned(),
            ..unsealer(&keys)
        };
        fault(unsealer.unseal(Some(document), &tree))
    };
    assert_eq!(opened("test", "user/main.toml"), failed);
    assert_eq!(opened("prod", "gateway/main.toml"), failed);
    assert_eq!(opened("prod", "user/other.toml"), failed);
    let moved = json!({"motd": sealed});
    let error = unsealer(&keys).unseal(Some("user/main.toml"), &moved);
    assert!(
        matches!(error, Err(Error::Sealed { ref path, .. }) if path == "motd"),
        "{error:?}"
    );
    assert_eq!(
        fault(unsealer(&keys).unseal(None, &tree)),
        SealError::NOT_IN_STORE
    );
}

#[test]
fn sealing_the_same_secret_twice_gives_different_texts() {
    let keys = keys();
    let seal = || keys.seal(&name(), "a", "hunter2").unwrap();
    assert_ne!(seal(), seal());
    let empty = keys.seal(&name(), "a", "").unwrap();
    let opened = unsealer(&keys).unseal(Some("user/main.toml"), &json!({"a": empty}));
    assert_eq!(opened.unwrap(), Some(json!({"a": ""})));
    let long = "x".repeat(SECRET_BYTES_MAX + 1);
    let error = keys.seal(&name(), "a", &long).unwrap_err();
    assert_eq!(error.reason(), "CONFIG_TOO_LARGE");
    let error = Keyring::default().seal(&name(), "a", "b").unwrap_err();
    assert_eq!(
        error.to_string(),
        "a cannot be sealed: no encryption key is configured"
    );
}

#[test]
fn every_failure_has_its_own_error_without_the_secret() {
    let (ours, theirs) = (keys(), keys());
    let sealed = ours.seal(&name(), "db.password", "hunter2").unwrap();
    let open = |keys: &Keyring, text: &str| {
        let tree = json!({"db": {"password": text}});
        let opened = unsealer(keys).unseal(Some("user/main.toml"), &tree);
        let message = opened.as_ref().unwrap_err().to_string();
        assert!(
            message.starts_with("db.password ") && !message.contains("hunter2"),
            "{message}"
        );
        fault(opened)
    };
    let id = ours.ids().next().unwrap().to_owned();

    // Different keys have different ids, unless an id is given explicitly.
    let known = theirs.ids().map(str::to_owned).collect();
    let no_key = SealError::NoKey {
        id: id.clone(),
        known,
    };
    assert_eq!(open(&theirs, &sealed), no_key);

    let known = Vec::new();
    let none = SealError::NoKey {
        id: id.clone(),
        known,
    };
    assert_eq!(open(&Keyring::default(), &sealed), none);

    let generated = Keyring::generate();
    let other = generated.split_once(':').unwrap().1;
    let other_key_with_same_id = Keyring::parse(&format!("{id}:{other}")).unwrap();
    let failed = SealError::decryption_failed(&id);
    assert_eq!(open(&other_key_with_same_id, &sealed), failed);
    assert_eq!(open(&ours, "enc:v2:a:AAAA"), SealError::UNSUPPORTED_FORMAT);

    // A truncated value never unseals. If it ends within a base64 group, it is not even
    // well-formed.
    let head = FORMAT.len();
    let mut damaged = 0;
    for end in head..sealed.len() {
        match open(&ours, &sealed[..end]) {
            SealError::Damaged => damaged += 1,
            SealError::DoesNotOpen { .. } => {}
            other => panic!("{end}: {other:?}"),
        }
    }
    assert!(damaged > 0);

    // The same applies to a value with one flipped bit.
    let content = BASE64_STANDARD
        .decode(&sealed[head + id.len() + 1..])
        .unwrap();
    for at in 0..content.len() {
        let mut content = content.clone();
        content[at] ^= 1;
        let flipped = format!("{FORMAT}{id}:{}", BASE64_STANDARD.encode(content));
        assert_eq!(open(&ours, &flipped), failed, "{at}");
    }
}

#[test]
fn keys_are_parsed_from_text() {
    let (one, two) = (Keyring::generate(), Keyring::generate());
    let keys = Keyring::parse(&format!(
        "# of today\n{one}\n\n  new:{} # more\n",
        bare(&two)
    ));
    let keys = keys.unwrap();

    let id = one.split_once(':').unwrap().0;
    assert_eq!(keys.sealing_key.as_deref(), Some(id));
    assert_eq!(keys.ids().count(), 2);
    assert_eq!(
        Keyring::parse(bare(&one)).unwrap().sealing_key.as_deref(),
        Some(id)
    );
    assert_eq!(Keyring::parse(" \n").unwrap().ids().count(), 0);

    // The first key seals, and all keys unseal.
    let sealed = keys.seal(&name(), "a", "b").unwrap();
    assert!(sealed.starts_with(&format!("{FORMAT}{id}:")));

    let later = Keyring::parse(&format!("{two}\n{one}")).unwrap();
    let opened = unsealer(&later).unseal(Some("user/main.toml"), &json!({"a": sealed}));
    assert_eq!(opened.unwrap(), Some(json!({"a": "b"})));

    for (text, words) in [
        ("hunter2".to_owned(), "32 bytes"),
        (format!("\nA b:{}", bare(&one)), "line 2"),
        (format!("Up:{}", bare(&one)), "the id of a key"),
        (format!("{one} {one}"), "the same id"),
    ] {
        let error = Keyring::parse(&text).unwrap_err().to_string();
        assert!(
            error.contains(words) && !error.contains("hunter2"),
            "{error}"
        );
    }
    assert!(!format!("{keys:?}").contains(bare(&one)));
}

fn bare(key: &str) -> &str {
    key.split_once(':').unwrap().1
}

#[test]
fn sealed_values_are_masked_everywhere() {
    let keys = keys();
    let id = keys.ids().next().unwrap();
    let sealed = keys.seal(&name(), "a", "b").unwrap();
    let tree = json!({
        "a": format!(" {sealed}\n"), "list": [{"b": sealed}], "broken": "enc:v1:?",
        "other": "enc:v9:x", "plain": "enc:variable", "n": 1
    });

    let masked = format!("{FORMAT}{id}:***");
    let expected = json!({
        "a": masked, "list": [{"b": masked}], "broken": "enc:v1:***", "other": "enc:v1:***",
        "plain": "enc:variable", "n": 1
    });
    assert_eq!(mask(&tree), expected);
    assert!(check_envelopes(&json!({"a": sealed, "plain": "enc:variable"})).is_ok());

    let error = check_envelopes(&json!({"a": [sealed, "enc:v1:x:AA=="]})).unwrap_err();
    assert_eq!(error.reason(), "CONFIG_SEALED");
    assert!(
        error
            .to_string()
            .starts_with("a.1 is not a complete sealed value")
    );

    let whole = check_envelopes(&json!("enc:v1:x")).unwrap_err().to_string();
    assert!(whole.starts_with("the document is not"), "{whole}");
}

#[test]
fn signed_texts_are_valid_only_for_their_purpose() {
    let keys = keys();
    let signed = keys.sign("a", "bc").unwrap();
    assert_eq!(keys.verify("a", &signed), Some("bc"));
    assert_eq!(keys.verify("ab", &signed.replace(":bc", ":c")), None);
    assert_eq!(keys.verify("a", &signed.replace(":bc", ":bd")), None);
    assert_eq!(keys.verify("a", "bc"), None);
    assert_eq!(self::keys().verify("a", &signed), None);
    assert_eq!(Keyring::default().sign("a", "bc"), None);
}
