use std::sync::Arc;

use catena_config::{Config, ConfigOptions};
use http::HeaderMap;
use serde_json::{Value, json};

use super::{Call, Condition, Rules};

async fn read(mesh: Value) -> Result<Arc<Rules>, String> {
    let options = ConfigOptions {
        defaults: json!({ "mesh": mesh }),
        ..ConfigOptions::default()
    };
    let config = Config::open(options).await.unwrap();
    let rules = config.watch_with(Arc::new(Rules::read));
    Ok(rules.map_err(|error| error.to_string())?.load())
}

async fn of_shop(rules: Value) -> Condition {
    let rules = read(json!({ "rules": rules })).await.unwrap();
    rules.of("shop").enforced()
}

/// `line` is the caller, the method, the path, and optionally the name of a header.
fn admits(condition: &Condition, line: &str) -> bool {
    let words = Vec::from_iter(line.split(' '));
    let header = |name: &&str| (name.parse().unwrap(), 1.into());
    condition.holds(&Call {
        caller: words[0],
        method: words[1],
        path: words[2],
        headers: &HeaderMap::from_iter(words[3..].iter().map(header)),
    })
}

#[tokio::test]
async fn deny_wins_and_a_list_of_allowed_calls_excludes_the_others() {
    let condition = of_shop(json!({
        "*": { "allow": [{ "from": ["ops"] }] },
        "shop": {
            "allow": [{ "from": ["web"], "methods": ["get"], "paths": ["/items/{id}", "/"] }],
            "deny": [{ "from": ["*"], "methods": ["DELETE"] }],
        },
    }))
    .await;

    for (line, expected) in [
        ("web GET /items/1", true),
        ("web HEAD /items/a%20b", true),
        ("web GET /", true),
        ("ops POST /anything", true),
        ("other GET /readyz", true),
        ("ops DELETE /items/1", false),
        ("ops POST /items/1 x-http-method-override", false),
        ("other GET /items/1", false),
        ("web POST /items/1", false),
        ("web GET /items", false),
        ("web GET /items/1/secret", false),
        ("web GET /items/1%2fsecret", false),
        ("web GET /items/%2e%2E", false),
        ("web GET /items/..;", false),
        ("web GET /ITEMS/1", false),
    ] {
        assert_eq!(admits(&condition, line), expected, "{line}");
    }
}

#[tokio::test]
async fn denied_path_is_denied_in_all_spellings() {
    let paths = ["/admin/{*rest}", "/a.B/Drop"];
    let condition = of_shop(json!({ "shop": { "deny": [{ "from": ["*"], "paths": paths }] } }));
    let condition = condition.await;
    let denied = r"/admin /admin/ /admin/x /ADMIN/x /%61dmin /%41dmin/x //admin /admin%2Fx /admin\x
        /admin;v=1/x /admin;x /;a/admin /x/../admin /x/..%2fadmin /./admin /a.B/Drop /a%2Eb//drop/";
    for path in denied.split_whitespace() {
        assert!(!admits(&condition, &format!("web GET {path}")), "{path}");
    }
    for path in ["/", "/administer", "/x/admin", "/aXB/Drop", "/a..b/.c"] {
        assert!(admits(&condition, &format!("web GET {path}")), "{path}");
    }
}

#[tokio::test]
async fn longest_pattern_compiles() {
    let path = "/k".repeat(128);
    let condition = of_shop(json!({ "shop": { "deny": [{ "from": ["*"], "paths": [path] }] } }));
    assert!(!admits(&condition.await, &format!("web GET {path}")));
}

#[tokio::test]
async fn dry_run_changes_no_decision() {
    let rules = json!({ "rules": { "shop": { "dry-run": { "allow": [] } } } });
    let rules = read(rules).await.unwrap().of("shop");
    assert!(admits(&rules.enforced(), "web GET /"));
    assert!(!admits(&rules.dry_run().unwrap(), "web GET /"));
}

#[tokio::test]
async fn paths_have_the_syntax_of_routes() {
    let allowed = [
        "/a/:id/:id",
        "/b/*/c",
        "/{}/{}/stored",
        "/caf%C3%A9",
        "/files/**",
    ];

    let condition = of_shop(json!({ "shop": {
        "allow": [{ "from": ["web"], "paths": allowed }, { "from": ["ops"] }],
        "deny": [{ "from": ["*"], "paths": ["/files/admin/*", "/été"] }],
    } }));
    let condition = condition.await;
    for (line, expected) in [
        ("web GET /a/1/2", true),
        ("web GET /b/1/c", true),
        ("web GET /x/y/stored", true),
        ("web GET /caf%c3%a9", true),
        ("web GET /files/a/b", true),
        ("web GET /b/1/2/c", false),
        ("web GET /files/admin", false),
        ("web GET /files/ADMIN/a/b", false),
        ("ops GET /ete", true),
        ("ops GET /%C3%89T%C3%A9/", false),
    ] {
        assert_eq!(admits(&condition, line), expected, "{line}");
    }
}

#[tokio::test]
async fn mistakes_are_refused_with_their_place() {
    let deny = |rule| json!({ "rules": { "shop": { "deny": [rule] } } });
    let path = |path| deny(json!({ "from": ["a"], "paths": [path] }));
    for (mesh, expected) in [
        (json!({ "rulez": {} }), "rulez"),
        (json!({ "rules": { "Shop": {} } }), "in lower case"),
        (json!({ "rules": { "shop": { "alow": [] } } }), "alow"),
        (deny(json!({ "paths": ["/"] })), "from"),
        (deny(json!({ "from": [] })), "shop.deny.0.from"),
        (deny(json!({ "from": ["a"], "paths": null })), "empty list"),
        (deny(json!({ "from": ["a"], "methods": ["List"] })), "gRPC"),
        (path("admin"), "begins with /"),
        (path("/admin/*.js"), "{*rest}"),
        (path("/admin/**/x"), "{*rest}"),
        (path("/a%2Fb"), "encoded /"),
        (path("/{*rest}/a"), "last segment"),
        (path("/a?b=1"), "without a query"),
    ] {
        let error = read(mesh).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn stored_rule_that_is_not_understood_allows_nothing_and_warns() {
    for segment in [
        "{id:[0-9]+}",
        "{id?}",
        "{a}.{b}",
        "{*rest:.js}",
        "{path...}",
        ".+",
    ] {
        let shop = json!({
            "allow": [{ "from": ["web"], "paths": [format!("/users/{segment}")] }, { "from": ["ops"] }],
            "deny": [{ "from": ["*"], "paths": ["/admin/{path:.*}"] }],
        });
        let options = ConfigOptions {
            defaults: json!({ "mesh": { "rules": { "shop": shop } } }),
            ..ConfigOptions::default()
        };
        let config = Config::open(options).await.unwrap();
        let rules = config.watch_with(Arc::new(Rules::read)).unwrap();

        let warnings = config.warnings().join(" ");
        assert!(warnings.contains("shop.allow.0.paths"), "{warnings}");
        assert!(warnings.contains("shop.deny.0.paths"), "{warnings}");

        let condition = rules.load().of("shop").enforced();
        for line in [
            "web GET /users/export",
            "web GET /users/.+",
            "ops GET /admin/a/b",
        ] {
            assert!(!admits(&condition, line), "{segment}: {line}");
        }
        assert!(admits(&condition, "ops GET /users/7"));
    }
}
