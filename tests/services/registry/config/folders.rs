//! Applies of folders: their transaction, their owners, and how listeners receive them.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, ensure};
use catena_client::request;
use catena_config::{
    AppName, Change, ConfigCenter, DocumentName, Error, ExpectedVersion,
    center::{
        folder::{Apply, ApplyError, Files, FolderDocument, Goal, Plan},
        review::ApplyContext,
    },
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::center::{open, options};
use crate::fixture::{Case, Fixture, STEP_TIMEOUT, SwitchableKv, case};

pub(crate) const CASES: &[Case] = &[
    case!(apply_with_one_fault_changes_nothing),
    case!(unchanged_document_gets_no_new_version),
    case!(apply_names_who_has_published_in_between),
    case!(folders_neither_overwrite_nor_prune_each_other),
    case!(empty_or_mistyped_folder_prunes_nothing),
    case!(undo_restores_documents_schemas_and_owners),
    case!(undo_loses_no_later_change),
    case!(large_apply_is_one_transaction_or_is_refused),
    case!(new_process_that_rejects_an_apply_has_its_pruned_documents),
];

/// Cases that expect every state. After a compaction, a listener may skip some.
pub(crate) const EVERY_STATE_CASES: &[Case] = &[
    case!(listener_never_sees_a_part_of_an_apply),
    case!(listener_that_catches_up_sees_no_part_of_an_apply),
];

const NEEDS_RATE: &str = r#"{"required": ["rate"]}"#;

/// A namespace. Documents are named `{application}/{document}`, and their schemas end with `.schema`.
struct Store<'a> {
    fixture: &'a Fixture,
    center: ConfigCenter,
}

impl<'a> Store<'a> {
    fn of(fixture: &'a Fixture) -> Self {
        let center = ConfigCenter::new(fixture.kv.clone());
        Self { fixture, center }
    }

    fn name(&self, document: &str) -> DocumentName {
        let (application, doc) = document.split_once('/').expect("APPLICATION/DOCUMENT");
        DocumentName::new(self.fixture.namespace(), application, doc).expect("a valid name")
    }

    /// The files of a folder, which is pruned.
    fn files(&self, files: &[(&str, &str)]) -> Files {
        let mut documents: BTreeMap<_, FolderDocument> = BTreeMap::new();
        for (path, text) in files {
            let content = (*text).to_owned().into();
            match path.strip_suffix(".schema") {
                Some(path) => documents.entry(self.name(path)).or_default().schema = Some(content),
                None => documents.entry(self.name(path)).or_default().content = content,
            }
        }
        Files {
            documents,
            prune: true,
            ..Files::default()
        }
    }

    fn request(&self, folder: &str, goal: Goal) -> Apply {
        Apply {
            namespace: self.fixture.namespace().to_owned(),
            folder: folder.to_owned(),
            goal,
            author: "ci".to_owned(),
            comment: "3f2a9c1".to_owned(),
            context: ApplyContext {
                has_store: true,
                ..ApplyContext::default()
            },
        }
    }

    async fn run(&self, folder: &str, goal: Goal) -> Result<Plan, ApplyError> {
        let apply = self.request(folder, goal);
        let plan = self.center.plan(&apply).await?;
        self.center.commit(&apply, plan).await
    }

    async fn apply(&self, folder: &str, files: &[(&str, &str)]) -> Result<Plan, ApplyError> {
        self.run(folder, Goal::Files(self.files(files))).await
    }

    async fn put(&self, document: &str, text: &str) -> Result<u64> {
        let change = Change {
            content: text.to_owned().into(),
            author: "bob".to_owned(),
            ..Change::default()
        };
        let name = self.name(document);
        Ok(self
            .center
            .publish(&name, change, ExpectedVersion::Any)
            .await?
            .version)
    }

    /// Fails unless the namespace has exactly these documents and schemas, in this order.
    async fn check(&self, expected: &[(&str, &str)]) -> Result<()> {
        let names = self.center.document_names(self.fixture.namespace()).await?;
        let applications = names.iter().map(DocumentName::app).cloned().collect();
        let mut found = Vec::new();
        for (name, document) in self.center.export(&applications).await? {
            let path = name.in_namespace();
            found.push((path.clone(), document.content));
            found.extend(
                document
                    .schema
                    .map(|schema| (format!("{path}.schema"), schema)),
            );
        }
        let texts = found
            .iter()
            .map(|(path, bytes)| (path.as_str(), &bytes[..]));
        let expected = expected.iter().map(|(path, text)| (*path, text.as_bytes()));
        ensure!(texts.eq(expected), "{found:?}");
        Ok(())
    }
}

fn with_text<'a>(names: &'a [String], text: &'a str) -> Vec<(&'a str, &'a str)> {
    names.iter().map(|name| (name.as_str(), text)).collect()
}

fn check_refused(outcome: Result<Plan, ApplyError>, reason: &str) -> Result<()> {
    let error = outcome.err().map(|error| error.to_string());
    ensure!(
        error.as_ref().is_some_and(|error| error.contains(reason)),
        "{error:?}"
    );
    Ok(())
}

/// C4.
async fn apply_with_one_fault_changes_nothing(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let first = [
        ("shop/a.yaml", "rate: 1"),
        ("shop/a.yaml.schema", NEEDS_RATE),
        ("shop/b.yaml", "b: 1"),
    ];
    store.apply("shop", &first).await?;

    for (faulty, reason) in [("rate: [", "line"), ("rat: 2", "rate")] {
        let files = [("blog/new.yaml", "c: 1"), ("shop/a.yaml", faulty), first[1]];
        check_refused(store.apply("shop", &files).await, reason)?;
        store.check(&first).await?;
    }

    // A document and its schema change together.
    let second = [
        ("shop/a.yaml", "limit: 2"),
        ("shop/a.yaml.schema", r#"{"required": ["limit"]}"#),
    ];
    store.apply("shop", &second).await?;
    store.check(&second).await?;

    let history = store
        .center
        .history_entries(&store.name("shop/b.yaml"))
        .await?;
    ensure!(
        history[0].meta.comment == "apply 1 of shop: 3f2a9c1",
        "{history:?}"
    );
    ensure!(
        history[0].deletions[0].comment == "apply 2 of shop: 3f2a9c1",
        "{history:?}"
    );
    Ok(())
}

/// C6.
async fn unchanged_document_gets_no_new_version(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    for _ in 0..2 {
        ensure!(store.put("shop/a.yaml", "a: 1\n").await? == 1);
    }
    for text in ["a: 1\n", "\u{feff}a: 1\r\n"] {
        ensure!(
            store
                .apply("shop", &[("shop/a.yaml", text)])
                .await?
                .changes
                .is_empty()
        );
    }
    ensure!(
        store
            .center
            .history(&store.name("shop/a.yaml"))
            .await?
            .len()
            == 1
    );

    // The folder has applied the document all the same.
    store.apply("shop", &[("shop/b.yaml", "")]).await?;
    store.check(&[("shop/b.yaml", "")]).await
}

/// C5.
async fn apply_names_who_has_published_in_between(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    store
        .apply("shop", &[("shop/a.yaml", "a: 1"), ("shop/b.yaml", "b: 1")])
        .await?;
    let files = [("shop/a.yaml", "a: 2"), ("shop/b.yaml", "b: 2")];
    let apply = store.request("shop", Goal::Files(store.files(&files)));

    let plan = store.center.plan(&apply).await?;
    store.put("shop/b.yaml", "b: 3").await?;
    let reason =
        r#"version 2 of shop/b.yaml was published by unverified (claims "bob") in the meantime"#;
    check_refused(store.center.commit(&apply, plan).await, reason)?;
    store
        .check(&[("shop/a.yaml", "a: 1"), ("shop/b.yaml", "b: 3")])
        .await?;

    let plan = store.center.plan(&apply).await?;
    store
        .center
        .delete_by(&store.name("shop/b.yaml"), "eve", ExpectedVersion::Any)
        .await?;
    let reason = r#"shop/b.yaml was deleted by unverified (claims "eve")"#;
    check_refused(store.center.commit(&apply, plan).await, reason)?;

    let plan = store.center.plan(&apply).await?;
    store
        .apply("shop", &[("shop/a.yaml", "a: 1"), ("blog/c.yaml", "")])
        .await?;
    check_refused(
        store.center.commit(&apply, plan).await,
        "the folder shop was applied by",
    )?;

    // Another team's apply is no conflict.
    let plan = store.center.plan(&apply).await?;
    store.apply("blog", &[("shop/other.yaml", "")]).await?;
    store.center.commit(&apply, plan).await?;
    store
        .check(&[files[0], files[1], ("shop/other.yaml", "")])
        .await
}

/// C5.
async fn folders_neither_overwrite_nor_prune_each_other(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let [blog, by_hand, shop] = [
        ("app/blog.yaml", "b: 1"),
        ("app/hand.yaml", "h: 1"),
        ("app/shop.yaml", "s: 1"),
    ];
    store.put(by_hand.0, by_hand.1).await?;
    store.apply("shop", &[shop]).await?;
    store.apply("blog", &[blog, shop]).await?;
    store.apply("blog", &[blog]).await?;
    store.check(&[blog, by_hand, shop]).await?;

    // An edit by hand does not end the ownership.
    store.put(shop.0, "s: 2").await?;
    let taken = [blog, (shop.0, "s: 3")];
    check_refused(
        store.apply("blog", &taken).await,
        "app/shop.yaml belongs to the folder shop",
    )?;

    let files = Files {
        take_over: true,
        ..store.files(&taken)
    };
    store.run("blog", Goal::Files(files)).await?;
    check_refused(
        store.apply("shop", &[shop]).await,
        "belongs to the folder blog",
    )?;
    store.apply("shop", &[("app/z.yaml", "")]).await?;
    store
        .check(&[blog, by_hand, taken[1], ("app/z.yaml", "")])
        .await
}

/// C5.
async fn empty_or_mistyped_folder_prunes_nothing(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let [blog, orders] = [("blog/a.yaml", "a: 1"), ("orders/a.yaml", "a: 2")];
    store.apply("team", &[blog, orders]).await?;
    let only = |application: &str, prune| {
        Goal::Files(Files {
            only: [application.to_owned()].into(),
            prune,
            ..Files::default()
        })
    };

    check_refused(store.apply("team", &[]).await, "has no documents")?;
    check_refused(
        store
            .apply("team", &[blog, ("odrers/a.yaml", "a: 2")])
            .await,
        "similar application",
    )?;
    check_refused(
        store.run("team", only("blgo", true)).await,
        "has no application",
    )?;
    let kept = store.run("team", only("blog", false)).await?;
    ensure!(kept.notes == ["blog/a.yaml is no longer in the folder; --prune deletes it"]);
    store.check(&[blog, orders]).await?;

    store.run("team", only("blog", true)).await?;
    store.check(&[orders]).await
}

/// C6.
async fn undo_restores_documents_schemas_and_owners(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let own = [
        ("app/a.yaml", "rate: 1"),
        ("app/a.yaml.schema", NEEDS_RATE),
        ("app/b.yaml", "b: 1"),
    ];
    let [of_blog, raw] = [("app/c.yaml", "c: 1"), ("app/raw.yaml", "r: 1")];
    store.apply("shop", &own).await?;
    store.apply("blog", &[of_blog]).await?;
    // The history has no version of this one.
    fixture
        .kv
        .put(request::put(store.name(raw.0).keys()[0].clone(), raw.1))
        .await?;

    let second = [
        ("app/a.yaml", "a: 2"),
        (of_blog.0, "c: 2"),
        ("app/new.yaml", ""),
        (raw.0, "r: 2"),
    ];
    let files = Files {
        take_over: true,
        ..store.files(&second)
    };
    store.run("shop", Goal::Files(files)).await?;
    store.check(&second).await?;
    // A run without changes is not the last apply.
    store.apply("shop", &second).await?;

    store.run("shop", Goal::Undo).await?;
    store.check(&[own[0], own[1], own[2], of_blog, raw]).await?;
    check_refused(store.run("shop", Goal::Undo).await, "no apply to undo")?;

    store.apply("shop", &[("app/z.yaml", "")]).await?;
    store.check(&[of_blog, raw, ("app/z.yaml", "")]).await?;
    check_refused(
        store.apply("shop", &[(of_blog.0, "")]).await,
        "belongs to the folder blog",
    )
}

/// C5.
async fn undo_loses_no_later_change(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    store
        .apply("shop", &[("app/a.yaml", "a: 1"), ("app/b.yaml", "b: 1")])
        .await?;
    store.put("app/b.yaml", "b: 2").await?;
    check_refused(
        store.run("shop", Goal::Undo).await,
        "version 2 of app/b.yaml was published by",
    )?;
    store
        .check(&[("app/a.yaml", "a: 1"), ("app/b.yaml", "b: 2")])
        .await
}

/// C4.
async fn large_apply_is_one_transaction_or_is_refused(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let names: Vec<_> = (0..4200)
        .map(|number| format!("app/{number}.txt"))
        .collect();
    let spread: Vec<_> = (0..50).map(|number| format!("app{number}/a.txt")).collect();
    let large = "x".repeat(300_000);

    for (files, limit) in [
        (with_text(&spread, "a"), "limit of 128 operations"),
        (with_text(&names, "a"), "limit of 128 operations"),
        (with_text(&names[..3], &large), "the limit is 1572864"),
    ] {
        check_refused(store.apply("shop", &files).await, limit)?;
    }
    let absent = store.center.get(&store.name("app/0.txt")).await;
    ensure!(matches!(absent, Err(Error::Absent { .. })), "{absent:?}");

    let application = AppName::new(fixture.namespace(), "app")?;
    store.apply("shop", &with_text(&names[..150], "a")).await?;
    let prefix = format!("/config/v1/{}/app/", fixture.namespace());
    let stored = fixture.kv.range(request::get_prefix(prefix)).await?.kvs;
    let revisions: Vec<_> = stored.iter().map(|kv| kv.view().mod_revision).collect();
    ensure!(revisions == [revisions[0]; 150], "{revisions:?}");

    // A large apply has other conditions than a small one.
    let files = store.files(&with_text(&names[40..150], "a"));
    let prune = store.request("shop", Goal::Files(files));
    let plan = store.center.plan(&prune).await?;
    store
        .center
        .delete(&store.name("app/7.txt"), ExpectedVersion::Any)
        .await?;
    check_refused(
        store.center.commit(&prune, plan).await,
        "app/7.txt was deleted",
    )?;

    store.put("app/7.txt", "a").await?;
    store.run("shop", Goal::Undo).await?;
    ensure!(store.center.documents(&application).await?.0.is_empty());
    Ok(())
}

/// C4.
async fn listener_never_sees_a_part_of_an_apply(fixture: &Fixture) -> Result<()> {
    let store = Store::of(fixture);
    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Value>("")?;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let all = seen.clone();
    let _subscription =
        watched.on_change(move |tree: &Arc<Value>| all.lock().push(Value::clone(tree)))?;

    // The only change of `_shared` is sometimes a deletion, and sometimes there is none.
    let mut expected = Vec::new();
    for round in 0..12 {
        let [a, b, shared] = ["a", "b", "shared"].map(|key| format!("{key}: {round}"));
        let mut files = vec![("user/a.yaml", &*a), ("user/b.yaml", &*b)];
        let mut tree = json!({"a": round, "b": round});
        if round % 4 < 2 {
            files.push(("_shared/values.yaml", &shared));
            tree["shared"] = json!(round);
        }
        store.apply("shop", &files).await?;
        expected.push(tree);
    }

    let has_last = async || (seen.lock().last() == expected.last()).then_some(());
    framework::wait_until("the last apply is in effect", STEP_TIMEOUT, has_last).await?;
    let seen = seen.lock().clone();
    ensure!(seen == expected, "{seen:?}");
    Ok(())
}

/// C4. One application has the same documents before and after the outage, but not in between.
async fn listener_that_catches_up_sees_no_part_of_an_apply(fixture: &Fixture) -> Result<()> {
    let (store, switch) = (Store::of(fixture), SwitchableKv::new(fixture.kv.clone()));
    let config = open(options(switch.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Value>("")?;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let all = seen.clone();
    let _subscription =
        watched.on_change(move |tree: &Arc<Value>| all.lock().push(Value::clone(tree)))?;
    let wait_for = async |tree: Value| {
        let has_tree = async || (seen.lock().last() == Some(&tree)).then_some(());
        framework::wait_until("the last apply is in effect", STEP_TIMEOUT, has_tree).await
    };

    // The watch of either application may be the first to deliver its events.
    for (lasting, passing) in [
        ("user/a.yaml", "_shared/b.yaml"),
        ("_shared/a.yaml", "user/b.yaml"),
    ] {
        store.apply("shop", &[(lasting, "a: 0")]).await?;
        wait_for(json!({"a": 0})).await?;
        seen.lock().clear();

        switch.disconnect();
        let both = [(lasting, "a: 1"), (passing, "b: 1")];
        store.apply("shop", &both).await?;
        store.apply("shop", &[(lasting, "a: 2")]).await?;
        switch.connect(fixture.kv.clone());

        wait_for(json!({"a": 2})).await?;
        let seen = seen.lock().clone();
        let expected = [json!({"a": 1, "b": 1}), json!({"a": 2})];
        ensure!(seen == expected, "{seen:?}");
    }
    Ok(())
}

/// C4.
async fn new_process_that_rejects_an_apply_has_its_pruned_documents(
    fixture: &Fixture,
) -> Result<()> {
    let store = Store::of(fixture);
    let [old, limit] = [("user/old.yaml", "old: 1"), ("user/limit.yaml", "limit: 5")];
    store
        .apply("shop", &[old, limit, ("user/pool.yaml", "pool: 1")])
        .await?;
    store
        .apply("shop", &[limit, ("user/pool.yaml", "pool: 2")])
        .await?;
    store
        .apply("shop", &[("user/pool.yaml", "pool: many")])
        .await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<BTreeMap<String, u32>>("")?;
    let settings = || json!(*watched.load());
    ensure!(
        settings() == json!({"limit": 5, "pool": 2}),
        "{}",
        settings()
    );

    store.put("user/pool.yaml", "pool: 3").await?;
    let is_pruned = async || (settings() == json!({"pool": 3})).then_some(());
    framework::wait_until("the corrected apply is in effect", STEP_TIMEOUT, is_pruned).await
}
