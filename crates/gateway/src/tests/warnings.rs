//! Rules that probably cover less than their authors have meant get a warning.

use catena_app::auth::AuthSettings;
use serde_json::{Value, json};

use super::fixture::SECRET;
use crate::{LiveFeatureSettings, routing::document::cross_checks};

/// The warnings about a table `gateway`, and about a list of access rules.
pub(super) fn warnings(table: &Value, access: &Value) -> Vec<String> {
    warnings_of(&serde_json::from_value(table.clone()).unwrap(), access)
}

pub(super) fn warnings_of(tables: &LiveFeatureSettings, access: &Value) -> Vec<String> {
    let key = json!({"id": "one", "algorithm": "HS256", "key": SECRET});
    let issuer = json!({"issuer": "test", "audience": "test", "keys": [key]});
    let auth = json!({"issuers": [issuer], "access": access});
    let auth: AuthSettings = serde_json::from_value(auth).unwrap();

    let all = [
        cross_checks::advice(tables),
        auth.overlaps(),
        cross_checks::about_access_rules(tables, &auth),
    ];
    all.concat().into_iter().map(|(_, text)| text).collect()
}

/// Checks the same list as routes, as policies and as access rules. A rule with `"strict": true` is a
/// restriction. `routes` serve the requests of the last two.
fn for_each_kind(rules: &Value, routes: &Value) -> [Vec<String>; 3] {
    let list = |strict: Value, open: Value| {
        Value::from_iter(rules.as_array().unwrap().iter().map(|rule| {
            let mut rule = rule.as_object().unwrap().clone();
            let keys = if rule.remove("strict").is_some() {
                &strict
            } else {
                &open
            };
            rule.extend(keys.as_object().unwrap().clone());
            rule
        }))
    };
    let mut as_routes = list(json!({"status": 403}), json!({"service": "inner"}));
    as_routes
        .as_array_mut()
        .unwrap()
        .extend(routes.as_array().unwrap().clone());
    let policies = list(json!({"limits": ["1/s"]}), json!({"limits": ["9/s"]}));
    let access = list(json!({"scopes": ["admin"]}), json!({"public": true}));

    [
        warnings(&json!({"routes": as_routes}), &json!([])),
        warnings(
            &json!({"routes": routes, "policies": {"paths": policies}}),
            &json!([]),
        ),
        warnings(&json!({"routes": routes}), &access),
    ]
}

/// G4.
#[test]
fn routes_policies_and_access_rules_get_the_same_warnings() {
    let routes = json!([{"path": "/**", "service": "shop"}]);
    let delete = json!({"path": "/api/**", "methods": ["DELETE"], "strict": true});

    for (rules, request, remedy) in [
        (
            json!([{"path": "/reports/", "strict": true}]),
            "GET /reports/x",
            "write /reports/{*rest}",
        ),
        (
            json!([{"path": "/admin", "strict": true}]),
            "GET /admin/x",
            "write /admin/{*rest}",
        ),
        (
            json!([{"path": "/admin/{page}", "strict": true}]),
            "GET /admin/x/y",
            "write /admin/{*rest}",
        ),
        (
            json!([{"path": "/a/{rest}", "strict": true}]),
            "GET /a/x/y",
            "write /a/{*rest}",
        ),
        (
            json!([{"path": "/static/"}]),
            "GET /static/x",
            "write /static/{*rest}",
        ),
        (
            json!([delete, {"path": "/api/users/{id}"}]),
            "DELETE /api/users/x",
            "list the `methods`",
        ),
        (
            json!([delete, {"path": "/api/users"}]),
            "DELETE /api/users",
            "list the `methods`",
        ),
        (
            json!([delete, {"path": "/api/**", "host": "a.test"}]),
            "DELETE a.test/api",
            "list the `methods`",
        ),
        (
            json!([{"path": "/{app}/login/**", "strict": true}, {"path": "/api/**"}]),
            "GET /api/login",
            "exactly /api/login/{*rest}",
        ),
        (
            json!([{"path": "/admin/**", "host": "a.test", "strict": true}]),
            "other.invalid/admin/x",
            "restrict all hosts",
        ),
    ] {
        for found in for_each_kind(&rules, &routes) {
            let is_expected = |text: &String| text.contains(request) && text.contains(remedy);
            assert!(found.iter().any(is_expected), "{rules}: {found:?}");
        }
    }
}

#[test]
fn rules_that_say_what_they_mean_get_no_warning() {
    let routes = json!([{"path": "/**", "service": "shop"}]);
    let delete = json!({"path": "/api/**", "methods": ["DELETE"], "strict": true});

    for rules in [
        json!([{"path": "/admin/**", "strict": true}, {"path": "/admin/login"}]),
        json!([{"path": "/files/", "strict": true}, {"path": "/files/**"}]),
        json!([{"path": "/users/{id}", "strict": true}, {"path": "/.env", "strict": true}]),
        json!([delete, {"path": "/api/users/{id}", "methods": ["GET"]}]),
        json!([delete, {"path": "/api/a/**"}, {"path": "/api/a/**", "methods": ["DELETE"], "strict": true}]),
        json!([{"path": "/{app}/a/**", "strict": true}, {"path": "/api/**"}, {"path": "/api/a/**"}]),
    ] {
        assert_eq!(for_each_kind(&rules, &routes), [[""; 0]; 3], "{rules}");
    }
}

#[test]
fn restriction_of_one_host_warns_of_the_other_hosts_of_its_route() {
    let routes =
        json!([{"path": "/**", "hosts": ["a.test", "www.a.test", "b.test"], "service": "shop"}]);
    let mut rule = json!({"path": "/admin/**", "hosts": ["a.test"], "strict": true});
    for found in for_each_kind(&json!([rule]), &routes) {
        assert!(
            found.concat().contains("also serves www.a.test/admin/x"),
            "{found:?}"
        );
    }

    rule["hosts"] = json!(["a.test", "www.a.test"]);
    for found in for_each_kind(&json!([rule]), &routes) {
        assert!(found.concat().contains("b.test/admin/x"), "{found:?}");
    }

    rule["hosts"] = json!(["a.test", "www.a.test", "b.test"]);
    assert_eq!(for_each_kind(&json!([rule]), &routes), [[""; 0]; 3]);
}

#[test]
fn open_route_to_the_same_upstream_gets_a_warning() {
    let route = |keys: Value| {
        let mut route = json!({"path": "/**", "service": "shop"});
        route
            .as_object_mut()
            .unwrap()
            .extend(keys.as_object().unwrap().clone());
        route
    };
    let all = route(json!({}));
    let admin = route(json!({"path": "/admin/**", "allow": "10.0.0.0/8"}));
    let second_version = route(json!({"path": "/v2/{*rest}", "rewrite": "/{*rest}"}));
    let ask = json!({"url": "http://a/check", "login": "/in?rd={uri}"});

    for (routes, expected) in [
        (
            json!([all, route(json!({"path": "/", "allow": "10.0.0.0/8"}))]),
            "GET /x escapes it: write /{*rest}",
        ),
        (
            json!([
                all,
                route(json!({"path": "/a/**", "methods": ["GET"], "allow": "10.0.0.0/8"}))
            ]),
            "POST /a/x escapes",
        ),
        (json!([admin, second_version]), "/v2/admin/x escapes"),
        (
            json!([all, {"path": "/admin/**", "status": 403}, second_version]),
            "/v2/admin/x escapes",
        ),
        (
            json!([
                all,
                route(
                    json!({"path": "/in/{*rest}", "rewrite": "/admin/{*rest}", "allow": "10.0.0.0/8"})
                )
            ]),
            "/admin/x escapes",
        ),
        (
            json!([
                route(json!({"host": "a.test"})),
                route(json!({"host": "www.a.test"})),
                {"host": "a.test", "path": "/admin/**", "status": 403},
            ]),
            "routes.1 also serves www.a.test/admin/x",
        ),
        (
            json!([route(json!({"auth-request": ask}))]),
            "/in needs a login itself",
        ),
    ] {
        let found = warnings(&json!({"routes": routes}), &json!([]));
        assert!(found.concat().contains(expected), "{routes}: {found:?}");
    }

    let closed = json!({"path": "/v2/admin/**", "status": 403});
    let routes = json!([all, admin, second_version, closed]);
    assert_eq!(warnings(&json!({"routes": routes}), &json!([])), [""; 0]);
}

#[test]
fn restriction_of_a_method_can_be_repeated_for_a_route_inside() {
    let delete =
        |path| json!({"path": path, "methods": ["DELETE"], "service": "a", "allow": "10.0.0.0/8"});
    let is_refused = |routes: Value| {
        let tables: LiveFeatureSettings =
            serde_json::from_value(json!({"routes": routes})).unwrap();
        !tables.routes.warnings().is_empty()
    };
    let open = json!({"path": "/api/users/{id}", "service": "a"});
    assert!(is_refused(json!([delete("/api/**"), open])));
    assert!(!is_refused(json!([
        delete("/api/**"),
        open,
        delete("/api/users/{id}")
    ])));
}

#[test]
fn policy_for_another_purpose_warns_that_it_ends_a_limit() {
    let check = |inner: Value| {
        let paths = json!([{"path": "/**", "limits": ["1/s"]}, inner]);
        warnings(&json!({"policies": {"paths": paths}}), &json!([])).concat()
    };
    assert!(
        check(json!({"path": "/pay", "critical": true}))
            .starts_with("GET /pay escapes the policy paths.0")
    );
    assert_eq!(
        check(json!({"path": "/pay", "critical": true, "limits": []})),
        ""
    );
    assert_eq!(check(json!({"path": "/free"})), "");
}

#[test]
fn misspelt_host_of_an_access_rule_gets_a_warning() {
    let table = json!({"routes": [{"path": "/**", "host": "admin.example.com", "service": "a"}]});
    let check = |host: &str| {
        warnings(
            &table,
            &json!([{"path": "/**", "host": host, "scopes": ["a"]}]),
        )
    };
    assert!(
        check("admin.exmple.com")
            .concat()
            .contains("check its spelling")
    );
    assert_eq!(check("*.example.com"), [""; 0]);
}
