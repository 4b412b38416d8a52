use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::{
    watched_value::{self, InvalidValue, WatchedValue},
    *,
};
use crate::{
    Error, Layer, Result,
    documents::{Document, DocumentId},
    seal::Unsealer,
    sources::Source,
    tree,
};

fn document(layer: Layer, name: &str, version: u64, text: &str) -> Document {
    Document {
        id: DocumentId {
            layer,
            name: name.into(),
        },
        format: crate::Format::Toml,
        bytes: text.to_owned().into(),
        version,
        at_ms: version,
        apply: None,
    }
}

fn app(version: u64, text: &str) -> Document {
    document(Layer::App, "user/main", version, text)
}

fn start(documents: Vec<Document>) -> Applier {
    let restart = vec!["server.port".to_owned()];
    let startup = Startup {
        restart_paths: restart,
        ..Startup::default()
    };
    Applier::start(documents, startup).unwrap()
}

fn start_with_last_good(
    documents: Vec<Document>,
    last_good: Vec<Document>,
    is_store_optional: bool,
) -> Result<Applier> {
    let startup = Startup {
        fallbacks: Fallbacks {
            last_good: last_good.into_iter().map(Arc::new).collect(),
            ..Fallbacks::default()
        },
        restart_paths: vec!["limits.rate".to_owned()],
        is_store_optional,
        ..Startup::default()
    };
    Applier::start(documents, startup)
}

#[derive(Debug, PartialEq, Deserialize)]
struct Limits {
    rate: u32,
}

fn limits(applier: &mut Applier) -> Result<WatchedValue<Limits>> {
    let watched = applier.watch(&|snapshot| {
        let check = |limits: &Limits| match limits.rate {
            0 => Err(InvalidValue {
                path: "rate",
                message: "must not be 0",
            }),
            _ => Ok(()),
        };
        watched_value::at_path("limits", snapshot, Box::new(check))
    })?;
    Ok(watched.typed())
}

fn notify(applier: &mut Applier) -> usize {
    let notifications = applier.take_notifications();
    let count = notifications.len();
    notifications.into_iter().for_each(|notify| notify());
    count
}

fn outcome(applier: &Applier, name: &str) -> Outcome {
    let report = applier.report();
    let state = report.iter().find(|((_, document), _)| &**document == name);
    state.unwrap().1.outcome.clone()
}

#[test]
fn only_changed_values_are_notified() {
    let mut applier = start(vec![app(1, "x = 1\n[limits]\nrate = 5")]);
    let watched = limits(&mut applier).unwrap();
    assert!(!applier.apply(Source::Store, vec![app(1, "x = 1\n[limits]\nrate = 5")]));
    assert!(applier.apply(Source::Store, vec![app(2, "x = 2\n[limits]\nrate = 5")]));
    assert_eq!(notify(&mut applier), 0);
    assert!(applier.apply(Source::Store, vec![app(3, "x = 2\n[limits]\nrate = 6")]));
    assert_eq!(watched.load().rate, 6);
    assert_eq!(notify(&mut applier), 1);
}

#[test]
fn a_document_without_paths_replaces_no_settings() {
    let yaml = |name, text: &str| Document {
        format: crate::Format::Yaml,
        ..document(Layer::App, name, 2, text)
    };
    let settings = document(Layer::App, "user/a.yaml", 1, "[limits]\nrate = 5");

    // Such a document may be for other programs of the application.
    let rules = yaml("user/rules.yaml", "- count: 6");
    let mut applier = start(vec![settings, rules.clone()]);
    let watched = limits(&mut applier).unwrap();
    let several = yaml("user/a.yaml", "limits: {rate: 6}\n---\nlimits: {rate: 7}\n");
    assert!(!applier.apply(Source::Store, vec![several, rules.clone()]));
    assert_eq!(watched.load().rate, 5);

    for (name, reason) in [("user/a.yaml", "several"), ("user/rules.yaml", "a list")] {
        let Outcome::Rejected(error) = outcome(&applier, name) else {
            panic!("{name} should be rejected")
        };
        assert!(error.to_string().contains(reason), "{error}");
    }

    let one = yaml("user/a.yaml", "limits: {rate: 8}");
    assert!(applier.apply(Source::Store, vec![one, rules]));
    assert_eq!(watched.load().rate, 8);
}

#[test]
fn a_rejected_change_changes_nothing() {
    let mut applier = start(vec![app(1, "x = 1\n[limits]\nrate = 5")]);
    let watched = limits(&mut applier).unwrap();
    let bad = [
        ("not toml", "CONFIG_UNREADABLE"),
        ("x = '${nothing}'\n[limits]\nrate = 7", "CONFIG_UNRESOLVED"),
        ("x = 2\n[limits]\nrate = 'fast'", "CONFIG_INVALID"),
        ("x = 2\n[limits]\nrate = 0", "CONFIG_INVALID"),
        ("x = 2", "CONFIG_MISSING"),
    ];

    for (n, (text, reason)) in bad.iter().enumerate() {
        let version = n as u64 + 2;
        assert!(
            !applier.apply(Source::Store, vec![app(version, text)]),
            "{text}"
        );

        let Outcome::Rejected(error) = outcome(&applier, "user/main") else {
            panic!("{text} is not rejected");
        };
        assert_eq!(error.reason(), *reason, "{text}");
        assert_eq!(
            tree::lookup(&applier.current().load().tree, "x"),
            Some(&json!(1))
        );
        assert_eq!(watched.load().rate, 5);
        assert_eq!(notify(&mut applier), 0);
    }

    assert!(
        !applier.apply(Source::Store, Vec::new()),
        "a deletion can be refused too"
    );
    assert!(applier.apply(Source::Store, vec![app(9, "x = 3\n[limits]\nrate = 9")]));
    assert_eq!(outcome(&applier, "user/main"), Outcome::Applied);
    assert_eq!(watched.load().rate, 9);
}

#[test]
fn a_rejected_document_does_not_block_others() {
    let shared = |version, text: &str| document(Layer::Shared, "_shared/base", version, text);
    let mut applier = start(vec![shared(1, "y = 1"), app(1, "[limits]\nrate = 5")]);
    let watched = limits(&mut applier).unwrap();
    assert!(!applier.apply(
        Source::Store,
        vec![shared(1, "y = 1"), app(2, "[limits]\nrate = '${r}'")]
    ));
    assert!(applier.apply(
        Source::Store,
        vec![shared(2, "y = 2"), app(2, "[limits]\nrate = '${r}'")]
    ));

    assert_eq!(outcome(&applier, "_shared/base"), Outcome::Applied);
    assert!(matches!(
        outcome(&applier, "user/main"),
        Outcome::Rejected(_)
    ));
    assert_eq!(watched.load().rate, 5);

    // The value that the rejected document refers to is added.
    assert!(applier.apply(
        Source::Store,
        vec![shared(3, "r = 8"), app(2, "[limits]\nrate = '${r}'")]
    ));
    assert_eq!(outcome(&applier, "user/main"), Outcome::Applied);
    assert_eq!(watched.load().rate, 8);
}

#[test]
fn layers_decide_and_not_the_order_of_changes() {
    let file = |text: &str| document(Layer::File(0), "app.toml", 0, text);
    let mut applier = start(vec![file("a = 1\nb = 1"), app(1, "a = 2\nc = 2")]);
    let at =
        |applier: &Applier, path: &str| tree::lookup(&applier.current().load().tree, path).cloned();
    assert!(applier.apply(Source::Layer(Layer::File(0)), vec![file("a = 9")]));
    assert_eq!(
        (at(&applier, "a"), at(&applier, "b")),
        (Some(json!(2)), None)
    );
    assert!(applier.apply(Source::Store, Vec::new()));
    assert_eq!(
        (at(&applier, "a"), at(&applier, "c")),
        (Some(json!(9)), None)
    );
}

#[test]
fn the_last_good_configuration_replaces_an_invalid_one_at_startup() {
    let good = app(1, "[limits]\nrate = 5");
    // One cannot be parsed, and one is refused by the check of a watched value.
    for bad in ["not toml", "[limits]\nrate = 0"] {
        let mut applier =
            start_with_last_good(vec![app(2, bad)], vec![good.clone()], false).unwrap();
        let watched = limits(&mut applier).unwrap();
        assert_eq!(watched.load().rate, 5);
        assert!(matches!(
            outcome(&applier, "user/main"),
            Outcome::Rejected(_)
        ));
        assert_eq!(applier.confirmed_documents(), None, "not confirmed yet");
        assert!(applier.apply(Source::Store, vec![app(3, "[limits]\nrate = 6")]));
        assert_eq!(applier.confirmed_documents().unwrap()[0].version, 3);
    }

    // A change without a watched value does not replace the last good configuration.
    let mut applier = start_with_last_good(vec![good.clone()], vec![good], false).unwrap();
    assert!(applier.apply(Source::Store, vec![app(2, "[limits]\nrate = 0")]));
    assert_eq!(limits(&mut applier).unwrap().load().rate, 5);
    assert!(start_with_last_good(vec![app(2, "not toml")], Vec::new(), false).is_err());

    let mut applier = start(vec![app(2, "[limits]\nrate = 0")]);
    assert!(limits(&mut applier).is_err());
}

#[test]
fn startup_can_continue_without_the_stores_documents() {
    let own = || document(Layer::Defaults, "defaults", 0, "[limits]\nrate = 4");
    for bad in ["not toml", "[limits]\nrate = 0"] {
        // A last good configuration that is rejected as well is skipped.
        for last_good in [vec![], vec![app(1, "[limits]\nrate = 0")]] {
            let mut applier =
                start_with_last_good(vec![own(), app(2, bad)], last_good, true).unwrap();
            assert_eq!(limits(&mut applier).unwrap().load().rate, 4);

            applier.confirm();
            assert!(applier.problem().unwrap().contains("user/main"));
            assert_eq!(applier.confirmed_documents(), None);

            let Outcome::Rejected(_) = outcome(&applier, "user/main") else {
                panic!("{bad} is not rejected");
            };

            // An unchanged document stays rejected.
            assert!(!applier.apply(Source::Store, vec![app(2, bad)]));
            assert!(matches!(
                outcome(&applier, "user/main"),
                Outcome::Rejected(_)
            ));

            // The values at startup are those in effect then, not those that were rejected.
            assert!(applier.apply(Source::Store, vec![app(3, "[limits]\nrate = 7")]));
            assert_eq!(applier.problem(), None);
            assert_eq!(outcome(&applier, "user/main"), Outcome::RestartRequired);
            assert!(applier.apply(Source::Store, vec![app(4, "[limits]\nrate = 4")]));
            assert_eq!(outcome(&applier, "user/main"), Outcome::Applied);
        }
    }
}

#[test]
fn sealed_values_are_unsealed_in_the_tree_and_masked_in_explain() {
    use crate::{DocumentName, Keyring};

    let keys = Keyring::parse(&Keyring::generate()).unwrap();
    let name = DocumentName::new("prod", "user", "main").unwrap();
    let seal = |path: &str, secret: &str| keys.seal(&name, path, secret).unwrap();
    let text = |rate: &str| {
        let (password, rate) = (seal("password", "a${b}"), seal("limits.rate", rate));
        format!(
            "url = 'db://u:${{password}}@h'\npassword = '{password}'\n[limits]\nrate = '{rate}'"
        )
    };
    let unsealer = Unsealer {
        keys: keys.clone(),
        ns: "prod".to_owned(),
        is_dry_run: false,
    };
    let startup = Startup {
        unsealer,
        ..Startup::default()
    };
    let mut applier = Applier::start(vec![app(1, &text("5"))], startup).unwrap();
    let watched = limits(&mut applier).unwrap();
    assert_eq!(watched.load().rate, 5);
    let at =
        |applier: &Applier, path: &str| tree::lookup(&applier.current().load().tree, path).cloned();
    assert_eq!(at(&applier, "url"), Some(json!("db://u:a${b}@h")));
    let shown = applier.current().load().documents.explain("");
    assert!(
        shown[0].value["password"]
            .as_str()
            .unwrap()
            .ends_with(":***")
    );
    // The same secret, sealed again, is not a change.
    assert!(applier.apply(Source::Store, vec![app(2, &text("5"))]));
    assert_eq!(notify(&mut applier), 0);
    assert!(applier.apply(Source::Store, vec![app(3, &text("6"))]));
    assert_eq!((watched.load().rate, notify(&mut applier)), (6, 1));
    // A value that cannot be unsealed, or that is rejected after unsealing, changes nothing. The
    // error contains neither form.
    let moved = seal("elsewhere", "7");
    for (bad, reason) in [
        (format!("[limits]\nrate = '{moved}'"), "CONFIG_SEALED"),
        (
            "[limits]\nrate = 'enc:v1:x:AA=='".to_owned(),
            "CONFIG_SEALED",
        ),
        (text("hunter2"), "CONFIG_INVALID"),
    ] {
        assert!(!applier.apply(Source::Store, vec![app(4, &bad)]), "{bad}");
        let Outcome::Rejected(error) = outcome(&applier, "user/main") else {
            panic!("{bad} is not rejected");
        };
        assert_eq!(error.reason(), reason, "{error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert_eq!(watched.load().rate, 6);
    }
    // The last good configuration on disk has sealed values.
    let kept = applier.confirmed_documents().unwrap();
    assert!(!String::from_utf8_lossy(&kept[0].bytes).contains("a${b}"));
}

#[test]
fn changes_that_need_a_restart_are_reported() {
    let mut applier = start(vec![app(1, "[server]\nport = 1")]);
    assert!(applier.apply(Source::Store, vec![app(2, "[server]\nport = 2")]));
    assert_eq!(outcome(&applier, "user/main"), Outcome::RestartRequired);
    assert!(applier.apply(Source::Store, vec![app(3, "[server]\nport = 1")]));
    assert_eq!(outcome(&applier, "user/main"), Outcome::Applied);
}

#[test]
fn removed_setting_that_needs_a_restart_is_reported() {
    let shared = || document(Layer::Shared, "_shared/base", 1, "y = 1");
    let mut applier = start(vec![shared(), app(1, "[server]\nport = 1")]);
    assert!(applier.apply(Source::Store, vec![shared(), app(2, "x = 1")]));
    assert_eq!(outcome(&applier, "user/main"), Outcome::RestartRequired);
    assert_eq!(outcome(&applier, "_shared/base"), Outcome::Applied);
    assert!(applier.apply(Source::Store, vec![shared(), app(3, "[server]\nport = 1")]));
    assert_eq!(outcome(&applier, "user/main"), Outcome::Applied);
}

#[test]
fn observers_are_called_in_order_and_may_panic() {
    let mut applier = start(vec![app(1, "[limits]\nrate = 1")]);
    let watched = limits(&mut applier).unwrap();
    let seen = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let all = seen.clone();
    let keep = watched
        .on_change(move |limits: &Arc<Limits>| all.lock().push(limits.rate))
        .unwrap();
    let _panics = watched.on_change(|_| panic!("an observer panics")).unwrap();

    for rate in 2..5 {
        applier.apply(
            Source::Store,
            vec![app(rate, &format!("[limits]\nrate = {rate}"))],
        );
        notify(&mut applier);
    }

    drop(keep);
    applier.apply(Source::Store, vec![app(5, "[limits]\nrate = 5")]);
    notify(&mut applier);
    assert_eq!(*seen.lock(), [2, 3, 4]);
}

#[test]
fn a_subscription_keeps_its_value_watched() {
    let mut applier = start(vec![app(1, "[limits]\nrate = 1")]);
    let seen = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let all = seen.clone();
    let record = move |limits: &Arc<Limits>| all.lock().push(limits.rate);
    let subscription = limits(&mut applier).unwrap().on_change(record).unwrap();
    applier.apply(Source::Store, vec![app(2, "[limits]\nrate = 2")]);
    notify(&mut applier);
    drop(subscription);
    applier.apply(Source::Store, vec![app(3, "[limits]\nrate = 3")]);
    notify(&mut applier);
    assert_eq!(*seen.lock(), [2]);
}

#[tokio::test]
async fn changed_returns_each_change_and_then_the_end() {
    let mut applier = start(vec![app(1, "[limits]\nrate = 1")]);
    let mut watched = limits(&mut applier).unwrap();
    applier.apply(Source::Store, vec![app(2, "[limits]\nrate = 2")]);
    notify(&mut applier);
    assert_eq!(watched.changed().await.unwrap().rate, 2);
    applier.apply(Source::Store, vec![app(3, "[limits]\nrate = 3")]);
    notify(&mut applier);
    applier.close();
    // Changes before the end are still returned.
    assert_eq!(watched.changed().await.unwrap().rate, 3);
    assert_eq!(watched.changed().await, Err(Error::Closed));
    let mut watched_later = limits(&mut applier).unwrap();
    assert_eq!(watched_later.changed().await, Err(Error::Closed));
}

/// A document of the apply with this id.
fn applied(apply: u64, name: &str, version: u64, text: &str) -> Document {
    Document {
        apply: Some(apply),
        ..document(Layer::App, name, version, text)
    }
}

fn route_in_effect(applier: &Applier) -> serde_json::Value {
    applier.current().load().tree["route"].clone()
}

/// C4.
#[test]
fn a_rejected_apply_changes_nothing_until_its_fault_is_corrected() {
    let old = document(Layer::App, "user/old", 1, "old = 1");
    let route =
        |apply, version| applied(apply, "user/route", version, &format!("route = {version}"));
    let limit = |apply, version, rate| {
        applied(
            apply,
            "user/limit",
            version,
            &format!("limits.rate = {rate}"),
        )
    };
    let mut applier = start(vec![old, route(1, 1), limit(1, 1, 5)]);
    let watched = limits(&mut applier).unwrap();
    applier.confirm();

    assert!(!applier.apply(Source::Store, vec![route(2, 2), limit(2, 2, 0)]));
    for name in ["user/old", "user/route", "user/limit"] {
        assert!(
            matches!(outcome(&applier, name), Outcome::Rejected(_)),
            "{name}"
        );
    }

    // The next version of the route builds on the rejected apply. Another document does not.
    let other = document(Layer::App, "user/other", 1, "other = 1");
    applier.apply(Source::Store, vec![route(3, 3), limit(2, 2, 0)]);
    applier.apply(
        Source::Store,
        vec![route(3, 3), limit(2, 2, 0), other.clone()],
    );
    let expected = json!({"old": 1, "other": 1, "route": 1, "limits": {"rate": 5}});
    assert_eq!(applier.current().load().tree, expected);

    applier.apply(Source::Store, vec![route(3, 3), limit(4, 3, 7), other]);
    assert_eq!(
        (route_in_effect(&applier), watched.load().rate),
        (json!(3), 7)
    );
    assert_eq!(applier.current().load().tree.get("old"), None);
}

/// C4.
#[test]
fn a_starting_process_goes_back_before_a_rejected_apply() {
    let mut fallbacks = Fallbacks::default();
    let mut latest = Vec::new();
    for (version, rate) in [(1, 5), (2, 6), (3, 0)] {
        latest = vec![
            applied(
                version,
                "user/route",
                version,
                &format!("route = {version}"),
            ),
            applied(
                version,
                "user/limit",
                version,
                &format!("limits.rate = {rate}"),
            ),
        ];
        for document in &latest {
            fallbacks.remember(Arc::new(document.clone()));
        }
    }

    let startup = Startup {
        fallbacks,
        ..Startup::default()
    };
    let mut applier = Applier::start(latest, startup).unwrap();
    let watched = limits(&mut applier).unwrap();
    assert_eq!(
        (route_in_effect(&applier), watched.load().rate),
        (json!(2), 6)
    );
}
