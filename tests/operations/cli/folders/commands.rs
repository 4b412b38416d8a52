//! The output and the exit codes of the commands, and the rights that they need.

use std::{fs::File, os::unix::fs::symlink};

use framework::http_get;

use super::{Team, printed};

const ROUTES: &str = "config/gateway/shop.yaml";

fn routes(target: &str) -> String {
    format!(
        "gateway:\n  groups:\n    shop:\n      routes:\n        - {{ path: /motd, {target} }}\n"
    )
}

fn reply(body: &str) -> String {
    routes(&format!("status: 200, body: {body}"))
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

/// C4.
#[tokio::test]
async fn apply_reports_drift_and_fails_until_the_gateway_accepts_it() {
    let team = Team::start(1).await;
    let (_gateway, address) = team.gateway().await;
    let motd = async || http_get(&address, "/motd").await.unwrap().body;

    team.write(ROUTES, &routes("status: 200, timeout: soon"));
    for flag in ["--check", "--diff", "--prune"] {
        assert_has(
            &team.expect(1, &format!("apply config {flag}")),
            "gateway/shop.yaml line 5: ",
        );
    }

    team.write(ROUTES, &reply("open"));
    team.expect(0, "apply config --check --endpoints=127.0.0.1:1");
    team.expect(3, "apply config --diff");
    assert_has(&team.expect(0, "apply config"), ": applied");
    assert_eq!(motd().await, "open");
    team.expect(0, "apply config --diff");

    team.write("edit.yaml", &reply("edited"));
    team.expect(0, "ctl config put gateway shop.yaml edit.yaml --author bob");
    let drift = team.expect(3, "apply config --diff");
    assert_has(&drift, r#"outside a folder by unverified (claims "bob")"#);
    assert_has(
        &drift,
        r#"- gateway.groups.shop.routes[/motd].body = "edited""#,
    );

    // The gateway lacks the key, so it must not apply the route either.
    team.expect(0, "ctl config key keys");
    let sealed = team.expect(
        0,
        "ctl config seal gateway secrets.yaml pin edit.yaml --config-keys keys",
    );
    team.write(
        "config/_namespaces/default/gateway/secrets.yaml",
        &format!("pin: {sealed}"),
    );
    team.write(ROUTES, &reply("closed"));
    for _ in 0..2 {
        assert_has(&team.expect(1, "apply config"), "rejected: pin is sealed");
        assert_eq!(motd().await, "edited");
    }
    assert_has(
        &team.expect(3, "apply config --diff"),
        "rejects the last apply",
    );

    let secrets = |name| format!("config/_namespaces/default/gateway/{name}.yaml");
    team.write(&secrets("copy"), &format!("pin: {sealed}"));
    assert_has(
        &team.expect(1, "apply config --check"),
        "has the same sealed value",
    );
    team.remove(&secrets("secrets"));
    assert_has(
        &team.expect(1, "apply config --prune"),
        "has the same sealed value",
    );
    assert_has(&team.expect(0, "apply config --undo"), ": applied");

    team.expect(0, "export copy");
    assert_has(
        &team.expect(0, "apply copy --prune"),
        "no change in 1 document",
    );
}

#[tokio::test]
async fn diff_names_gray_rules_and_documents_of_no_folder() {
    let team = Team::start(1).await;
    team.write("config/shop/app.yaml", "pool: 3");
    team.expect(0, "apply config");

    team.write("fix.yaml", "pool: 4");
    team.expect(0, "ctl config put shop hotfix.yaml fix.yaml");
    assert_has(
        &team.expect(0, "apply config --diff"),
        "in no folder: shop/hotfix.yaml",
    );
    team.expect(
        0,
        "ctl config gray put shop app.yaml first fix.yaml --percent 100",
    );
    assert_has(
        &team.expect(3, "apply config --diff"),
        "the gray rule first",
    );
}

/// C5.
#[tokio::test]
async fn damaged_checkout_and_unset_variable_change_nothing() {
    let team = Team::start(1).await;
    team.write("config/shop/app.yaml", "pool: 3");
    let link = team.directory.path().join("config/blog");
    symlink("shop", &link).unwrap();
    team.expect(0, "apply config");
    assert_has(&team.expect(1, "apply config --namespace="), "is empty");

    team.write("config/_shared/list.yaml", "[1, 2]");
    assert_has(&team.expect(1, "apply config"), "nothing is changed");
    team.remove("config/_shared/list.yaml");

    team.remove("config/blog");
    symlink("gone", &link).unwrap();
    assert_has(
        &team.expect(1, "apply config --prune"),
        "blog is a file or a broken link",
    );
}

#[tokio::test]
async fn service_that_the_folder_declares_is_no_typo() {
    let team = Team::start(1).await;
    team.write(ROUTES, &routes("service: user"));
    team.expect(0, "apply config");

    team.write(ROUTES, &routes("service: users"));
    assert_has(
        &team.expect(1, "apply config --diff"),
        "user would be removed",
    );
    team.write("config/folder.yaml", "{name: shop, services: [users]}");
    team.expect(3, "apply config --diff");

    team.write("config/folder.yaml", "name: shop");
    team.write("config/users/app.yaml", "pool: 3");
    let applied = team.expect(0, "apply config");
    assert!(!applied.contains("no service named"), "{applied}");
}

#[tokio::test]
async fn identity_for_ci_applies_its_applications_and_does_nothing_else() {
    let mut team = Team::start(1).await;
    team.write("password", "secret");
    for line in [
        "ctl grant ci --apply",
        "ctl grant shop-ci --apply --only gateway,shop",
    ] {
        let password = File::open(team.directory.path().join("password")).unwrap();
        let done = team.command(line).stdin(password).output().unwrap();
        assert!(done.status.success(), "{}", printed(&done));
    }
    team.expect(0, "ctl grant blog --no-password");
    assert_has(
        &team.expect(1, "ctl grant blog --apply"),
        "is for a service",
    );
    assert_has(&team.expect(1, "ctl grant ci"), "is for `catena apply`");
    for line in [
        "user add root:root",
        "user grant-role root root",
        "auth enable",
    ] {
        team.expect(0, &format!("etcdctl {line}"));
    }
    let address = team.store.members[0].address();

    team.endpoints = format!("http://shop-ci~default:secret@{address}");
    team.write(ROUTES, &routes("service: shop"));
    team.write("config/shop/app.yaml", "pool: 3");
    team.write("config/shop/app.yaml.schema.json", "{}");
    for line in [
        "apply config",
        "export copy shop",
        "apply config --undo",
        "apply config",
    ] {
        let done = team.expect(0, line);
        assert!(!done.contains("warning"), "{done}");
    }
    assert_has(
        &team.expect(0, "ctl config history shop app.yaml"),
        "store-user:shop-ci~default",
    );
    team.write("config/blog/app.yaml", "pool: 4");
    assert_has(&team.expect(1, "apply config"), "permission denied");

    team.endpoints = format!("http://ci~default:secret@{address}");
    team.remove(ROUTES);
    team.expect(0, "apply config --prune");
    for line in [
        "apply config --namespace live",
        "ctl auth ls",
        "ctl auth revoke --subject bob",
    ] {
        assert_has(&team.expect(1, line), "permission denied");
    }
}

#[tokio::test]
async fn diff_masks_a_value_that_any_file_uses_as_a_secret() {
    let team = Team::start(1).await;
    team.write("config/shop/app.yaml", "password: ${db}");
    for value in ["hunter1", "hunter2"] {
        team.write("config/_shared/values.yaml", &format!("db: {value}"));
        team.expect(0, "apply config");
    }

    team.write("config/_shared/values.yaml", "db: hunter3");
    for flag in ["--undo", "--only=_shared"] {
        let diff = team.expect(3, &format!("apply config --diff {flag}"));
        assert!(diff.contains("db = ") && !diff.contains("hunter"), "{diff}");
    }
}
