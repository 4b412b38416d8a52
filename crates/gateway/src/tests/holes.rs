//! Which rules have a hole, and which only get a warning.

use catena_app::auth::AccessRules;
use serde_json::{Value, json};

use crate::{
    LiveFeatureSettings,
    routing::{document::cross_checks, holes::find_holes},
};

/// The messages about the holes of a table `gateway` with a list of access rules.
pub(super) fn holes(table: &Value, access: &Value) -> Vec<String> {
    let tables = serde_json::from_value(table.clone()).unwrap();
    let access = serde_json::from_value(access.clone()).unwrap();
    let described = find_holes(&tables, &access).describe();
    described.into_iter().map(|(_, text)| text).collect()
}

/// The messages about holes, and all warnings.
pub(super) fn remarks(tables: &LiveFeatureSettings, access: &Value) -> Vec<String> {
    let access: AccessRules = serde_json::from_value(access.clone()).unwrap();
    let all = [
        find_holes(tables, &access).describe(),
        cross_checks::advice(tables),
        access.list().advice(),
        cross_checks::about_access_rules(tables, &access),
    ];
    all.concat().into_iter().map(|(_, text)| text).collect()
}

fn holes_of_routes(routes: &Value) -> String {
    holes(&json!({"routes": routes}), &json!([])).concat()
}

/// A table with the keys of both.
fn merged(table: &Value, further: &Value) -> Value {
    let mut table = table.as_object().unwrap().clone();
    table.extend(further.as_object().unwrap().clone());
    table.into()
}

/// The same list as routes, as policies and as access rules, each as a table `gateway` and a list of access
/// rules. A rule with `"strict": true` is a restriction, and any other an exception. `routes` serve the
/// requests.
fn as_each_kind(rules: &Value, routes: &Value) -> [(Value, Value); 3] {
    let list = |strict: Value, open: Value| -> Vec<Value> {
        let convert = |rule: &Value| {
            let mut rule = rule.clone();
            let is_strict = rule.as_object_mut().unwrap().remove("strict").is_some();
            merged(&rule, if is_strict { &strict } else { &open })
        };
        rules.as_array().unwrap().iter().map(convert).collect()
    };

    let mut as_routes = list(
        json!({"status": 403}),
        json!({"service": "shop", "allow": "::/0"}),
    );
    as_routes.extend(routes.as_array().unwrap().clone());
    let policies = list(json!({"limits": ["1/s"]}), json!({"limits": ["9/s"]}));
    let access = list(json!({"scopes": ["admin"]}), json!({"public": true}));
    [
        (json!({"routes": as_routes}), json!([])),
        (
            json!({"routes": routes, "policies": {"paths": policies}}),
            json!([]),
        ),
        (json!({"routes": routes}), json!(access)),
    ]
}

fn catch_all() -> Value {
    json!([{"path": "/**", "service": "shop"}])
}

/// G4.
#[test]
fn routes_policies_and_access_rules_have_the_same_holes() {
    for (path, host, request, remedy) in [
        (
            "/reports/",
            None,
            "GET /reports/x",
            "write /reports/{*rest}",
        ),
        ("/admin", None, "GET /admin/x", "write /admin/{*rest}"),
        (
            "/verwaltung",
            None,
            "GET /verwaltung/x",
            "write /verwaltung/{*rest}",
        ),
        ("/.git", None, "GET /.git/x", "write /.git/{*rest}"),
        (
            "/login.php",
            None,
            "GET /login.php/x",
            "write /login.php/{*rest}",
        ),
        (
            "/v1.0/admin",
            None,
            "GET /v1.0/admin/x",
            "write /v1.0/admin/{*rest}",
        ),
        ("/", None, "GET /x", "write /{*rest}"),
        (
            "/admin/{page}",
            None,
            "GET /admin/x/x",
            "write /admin/{*rest}",
        ),
        ("/a/{rest}", None, "GET /a/x/x", "write /a/{*rest}"),
        (
            "/admin/**",
            Some("a.test"),
            "GET other.invalid/admin/x",
            "restrict all hosts",
        ),
    ] {
        let mut rule = json!({"path": path, "strict": true});
        if let Some(host) = host {
            rule["host"] = host.into();
        }
        for (table, access) in as_each_kind(&json!([rule]), &catch_all()) {
            let found = holes(&table, &access).concat();
            assert!(
                found.contains(request) && found.contains(remedy),
                "{table} {access}: {found}"
            );
        }
    }
}

/// G4.
#[test]
fn rules_that_say_what_they_mean_have_no_hole_and_no_warning() {
    let delete = json!({"path": "/api/**", "methods": ["DELETE"], "strict": true});
    for rules in [
        json!([{"path": "/admin/**", "strict": true}, {"path": "/admin/login"}]),
        json!([{"path": "/files/", "strict": true}, {"path": "/files/**"}]),
        json!([{"path": "/login/**", "methods": ["POST"], "strict": true}]),
        json!([{"path": "/shop.Cart/Get", "strict": true}]),
        json!([{"path": "/auth/login", "strict": true}]),
        json!([delete, {"path": "/api/users/{id}", "methods": ["GET"]}]),
        json!([delete, {"path": "/api/a/**"}, {"path": "/api/a/**", "methods": ["DELETE"], "strict": true}]),
        json!([{"path": "/{app}/a/**", "strict": true}, {"path": "/api/**"}, {"path": "/api/a/**"}]),
        json!([{"path": "/admin/**", "host": "a.test", "strict": true}, {"path": "/admin/**"}]),
    ] {
        for (table, access) in as_each_kind(&rules, &catch_all()) {
            let tables = serde_json::from_value(table.clone()).unwrap();
            assert_eq!(remarks(&tables, &access), [""; 0], "{table} {access}");
        }
    }
}

#[test]
fn path_of_one_endpoint_has_a_hole_only_if_a_route_serves_paths_below_it() {
    let access = json!([{"path": "/admin", "scopes": ["admin"]}]);
    for (paths, escape) in [
        (&["/admin", "/news/**"][..], None),
        (&["/admin", "/admin/help"], Some("GET /admin/help")),
        (&["/admin/**"], Some("GET /admin/x")),
        (&["/admin/users"], Some("GET /admin/users")),
    ] {
        let routes: Value = paths
            .iter()
            .map(|path| json!({"path": path, "service": "a"}))
            .collect();
        let found = holes(&json!({"routes": routes}), &access);
        assert_eq!(found.len(), usize::from(escape.is_some()), "{found:?}");
        assert!(
            found.concat().contains(escape.unwrap_or_default()),
            "{found:?}"
        );
    }

    for (path, below) in [
        ("/admin", json!({"path": "/**", "service": "other"})),
        ("/a.txt", json!({"path": "/**", "folder": "/srv"})),
    ] {
        let own = json!({"path": "/admin", "service": "a"});
        let access = json!([{"path": path, "scopes": ["admin"]}]);
        assert_eq!(holes(&json!({"routes": [own, below]}), &access), [""; 0]);
    }

    let on_one_host = json!({"routes": [{"path": "/**", "host": "a.test", "service": "a"}]});
    assert!(
        holes(&on_one_host, &access)
            .concat()
            .contains("GET a.test/admin/x")
    );
}

#[test]
fn route_inside_a_restriction_repeats_it_or_turns_it_off() {
    let ask = json!({"url": "http://a/check"});
    let office = json!({"service": "a", "allow": "10.0.0.0/8"});
    let without_guests = merged(&office, &json!({"deny": "10.0.9.0/24"}));
    let block = json!({"status": 403});

    for (outer, inner, remedy) in [
        (&office, json!({"service": "a"}), "repeat its `allow`"),
        (&office, json!({"status": 200}), "repeat its `allow`"),
        (&office, json!({"redirect": "/b"}), "repeat its `allow`"),
        (
            &office,
            json!({"service": "a", "deny": "192.0.2.1"}),
            "repeat its `allow`",
        ),
        (
            &office,
            json!({"service": "a", "auth-request": ask}),
            "repeat its `allow`",
        ),
        (&office, json!({"service": "a", "allow": "::/0"}), ""),
        (
            &office,
            json!({"service": "a", "allow": "192.0.2.0/24"}),
            "",
        ),
        (&office, block.clone(), ""),
        (&without_guests, office.clone(), "repeat its `deny`"),
        (&without_guests, without_guests.clone(), ""),
        (
            &without_guests,
            json!({"service": "a", "allow": "10.0.1.0/24"}),
            "",
        ),
        (
            &without_guests,
            json!({"service": "a", "allow": "10.0.0.0/8, 10.0.9.0/24"}),
            "",
        ),
        (
            &json!({"service": "a", "auth-request": ask}),
            office.clone(),
            "repeat its `auth-request`",
        ),
        (
            &json!({"service": "a", "auth-request": ask}),
            json!({"service": "a", "auth-request": "off"}),
            "",
        ),
        (&block, json!({"service": "a"}), "say who may pass"),
        (&block, office.clone(), ""),
    ] {
        for place in [
            json!({"path": "/admin/login/**"}),
            json!({"path": "/Admin/login/**"}),
            json!({"path": "/admin/**", "headers": {"x-canary": "1"}}),
        ] {
            let routes = json!([
                merged(outer, &json!({"path": "/admin/**"})),
                merged(&inner, &place)
            ]);
            let found = holes_of_routes(&routes);
            assert_eq!(found.is_empty(), remedy.is_empty(), "{routes}: {found}");
            assert!(found.contains(remedy), "{routes}: {found}");
        }
    }
}

#[test]
fn block_for_all_requests_needs_no_written_exceptions() {
    let shop = json!({"path": "/shop/**", "service": "a"});
    let block = json!({"path": "/**", "status": 403});
    assert_eq!(holes_of_routes(&json!([block, shop])), "");

    for condition in [
        json!({"methods": ["TRACE"]}),
        json!({"headers": {"user-agent": "bot"}}),
    ] {
        let found = holes_of_routes(&json!([merged(&block, &condition), shop]));
        assert!(found.contains("/shop/x escapes"), "{found}");
    }
}

#[test]
fn answer_for_the_other_methods_needs_no_written_exceptions() {
    let routes = json!([
        {"path": "/**", "service": "a"},
        {"path": "/events", "methods": ["GET"], "service": "b"},
        {"path": "/events", "status": 405},
    ]);
    assert_eq!(holes_of_routes(&routes), "");
}

#[test]
fn restriction_of_a_method_ends_only_at_a_rule_that_names_methods() {
    let delete = json!({"path": "/api/**", "methods": ["DELETE"], "strict": true});
    for (inner, request) in [
        (json!({"path": "/api/users/{id}"}), "DELETE /api/users/x"),
        (
            json!({"path": "/api/**", "host": "a.test"}),
            "DELETE a.test/api/x",
        ),
    ] {
        let [_, policies, access] = as_each_kind(&json!([delete, inner]), &catch_all());
        for (table, access) in [policies, access] {
            let found = holes(&table, &access).concat();
            assert!(
                found.contains(request) && found.contains("list the `methods`"),
                "{found}"
            );
        }
    }

    let delete =
        |path| json!({"path": path, "methods": ["DELETE"], "service": "a", "allow": "10.0.0.0/8"});
    let open = json!({"path": "/api/users/{id}", "service": "a"});
    assert!(holes_of_routes(&json!([delete("/api/**"), open])).contains("DELETE /api/users/x"));
    assert_eq!(
        holes_of_routes(&json!([delete("/api/**"), open, delete("/api/users/{id}")])),
        ""
    );
}

#[test]
fn restriction_of_reads_or_of_the_other_writes_has_a_hole_for_a_write_that_is_served() {
    for (methods, request) in [
        (json!(["GET"]), "POST /a/x"),
        (json!(["GET", "POST"]), "PUT /a/x"),
        (json!(["POST", "PUT", "DELETE"]), "PATCH /a/x"),
    ] {
        let rules = json!([{"path": "/a/**", "methods": methods, "strict": true}]);
        let [routes, policies, access] = as_each_kind(&rules, &catch_all());
        for (table, access) in [routes, access] {
            let found = holes(&table, &access).concat();
            assert!(found.contains(request), "{table} {access}: {found}");
        }
        assert_eq!(holes(&policies.0, &policies.1), [""; 0]);
    }
}

#[test]
fn methods_make_only_a_rate_limit_a_rule_for_one_endpoint() {
    let exact = json!([{"path": "/{page}", "service": "shop"}]);
    for (methods, served, request) in [
        (json!(["GET", "POST"]), catch_all(), "GET /staff/x escapes"),
        (json!(["DELETE"]), catch_all(), "DELETE /staff/x escapes"),
        (json!(["GET"]), exact, "POST /staff escapes"),
    ] {
        let rules = json!([{"path": "/staff", "methods": methods, "strict": true}]);
        let [routes, policies, access] = as_each_kind(&rules, &served);
        for (table, access) in [routes, access] {
            let found = holes(&table, &access).concat();
            assert!(found.contains(request), "{table} {access}: {found}");
        }
        assert_eq!(holes(&policies.0, &policies.1), [""; 0]);
    }
}

#[test]
fn block_for_a_host_without_a_site_is_a_hole() {
    let site = json!({"path": "/**", "host": "shop.a.test", "service": "shop"});
    for (path, host, escape) in [
        ("/admin/**", "shp.a.test", "GET shop.a.test/admin/x escapes"),
        ("/admin/**", "*.b.test", "GET shop.a.test/admin/x escapes"),
        ("/admin/**", "shop.a.test", ""),
        ("/admin/**", "*.a.test", ""),
        ("/**", "old.a.test", ""),
    ] {
        let found = holes_of_routes(&json!([site, {"path": path, "host": host, "status": 403}]));
        assert!(
            found.contains(escape) && found.is_empty() == escape.is_empty(),
            "{host}: {found}"
        );
    }
}

#[test]
fn rule_of_any_kind_for_a_misspelt_host_is_a_hole_until_a_route_names_the_host() {
    let site = json!({"path": "/**", "host": "shop.a.test", "service": "shop"});
    let for_all_hosts = json!({"path": "/version", "service": "other"});
    let reserved = json!({"path": "/**", "host": "shp.a.test", "status": 404});
    for (routes, escape) in [
        (json!([site]), "GET shop.a.test/admin/x escapes"),
        (
            json!([site, for_all_hosts]),
            "GET shop.a.test/admin/x escapes",
        ),
        (json!([site, reserved]), ""),
    ] {
        let rules = json!([{"path": "/admin/**", "host": "shp.a.test", "strict": true}]);
        let [_, policies, access] = as_each_kind(&rules, &routes);
        for (table, access) in [policies, access] {
            let found = holes(&table, &access).concat();
            assert!(
                found.contains(escape) && found.is_empty() == escape.is_empty(),
                "{table} {access}: {found}"
            );
        }
    }
}

#[test]
fn partial_overlap_is_a_hole_only_for_a_rate_limit() {
    let rules = json!([{"path": "/{app}/login/**", "strict": true}, {"path": "/api/**"}]);
    let [routes, policies, access] = as_each_kind(&rules, &catch_all());
    assert!(
        holes(&policies.0, &policies.1)
            .concat()
            .contains("exactly /api/login/{*rest}")
    );

    for (table, access) in [routes, access] {
        assert_eq!(holes(&table, &access), [""; 0]);
        let found = remarks(&serde_json::from_value(table).unwrap(), &access).concat();
        assert!(
            found.contains("also applies to requests such as GET /api/login/x"),
            "{found}"
        );
    }
}

#[test]
fn restriction_of_one_host_has_a_hole_on_the_other_hosts_of_its_route() {
    let routes =
        json!([{"path": "/**", "hosts": ["a.test", "www.a.test", "b.test"], "service": "shop"}]);
    for (hosts, escape) in [
        (json!(["a.test"]), "GET www.a.test/admin/x"),
        (json!(["a.test", "www.a.test"]), "GET b.test/admin/x"),
        (json!(["a.test", "www.a.test", "b.test"]), ""),
    ] {
        let rules = json!([{"path": "/admin/**", "hosts": hosts, "strict": true}]);
        for (table, access) in as_each_kind(&rules, &routes) {
            let found = holes(&table, &access).concat();
            assert!(
                found.contains(escape) && found.is_empty() == escape.is_empty(),
                "{table}: {found}"
            );
        }
    }
}

#[test]
fn access_rule_for_a_host_needs_routes_for_that_host() {
    let admin = json!({"path": "/**", "host": "admin.a.test", "scopes": ["admin"]});
    for public in [
        json!({"path": "/**", "hosts": ["a.test", "*.a.test"], "public": true}),
        json!({"path": "/**", "public": true}),
    ] {
        let access = json!([public, admin]);
        for (route, has_hole) in [
            (json!({"path": "/reports/**"}), true),
            (json!({"path": "/**"}), true),
            (json!({"path": "/reports/**", "host": "*.a.test"}), true),
            (
                json!({"path": "/reports/**", "hosts": ["admin.a.test", "a.test"]}),
                true,
            ),
            (
                json!({"path": "/reports/**", "host": "admin.a.test"}),
                false,
            ),
        ] {
            let table = json!({"routes": [merged(&route, &json!({"service": "admin"}))]});
            let found = holes(&table, &access);
            assert_eq!(!found.is_empty(), has_hole, "{table} {access}: {found:?}");
        }

        let routes = json!([
            {"path": "/**", "host": "admin.a.test", "service": "admin"},
            {"path": "/**", "service": "shop"},
        ]);
        assert_eq!(holes(&json!({"routes": routes}), &access), [""; 0]);
    }
}

#[test]
fn route_that_changes_the_path_is_no_way_around_a_rule() {
    let all = json!({"path": "/**", "service": "shop"});
    let route = |keys: Value| merged(&all, &keys);
    let admin = json!({"path": "/admin/**", "strict": true});

    for (other, escape) in [
        (
            json!({"path": "/v2/{*rest}", "rewrite": "/{*rest}"}),
            "GET /v2/admin/x escapes",
        ),
        (
            json!({"path": "/people/{id}", "rewrite": "/admin/users/{id}"}),
            "GET /people/x escapes",
        ),
        (
            json!({"path": "/{language}/{*rest}", "rewrite": "/{*rest}"}),
            "GET /x/admin/x escapes",
        ),
        (
            json!({"path": "/p/{id}/{*rest}", "rewrite": "/{id}/v1/{*rest}"}),
            "GET /p/admin/x escapes",
        ),
        (
            json!({"path": "/state", "rewrite": "/admin/state"}),
            "GET /state escapes",
        ),
    ] {
        for (table, access) in as_each_kind(&json!([admin]), &json!([all, route(other.clone())])) {
            let found = holes(&table, &access).concat();
            assert!(found.contains(escape), "{table} {access}: {found}");
        }
    }

    let second_version = route(json!({"path": "/v2/{*rest}", "rewrite": "/{*rest}"}));
    let rules = json!([admin, {"path": "/v2/admin/**", "strict": true}]);
    for (table, access) in as_each_kind(&rules, &json!([all, second_version])) {
        assert_eq!(holes(&table, &access), [""; 0], "{table} {access}");
    }

    for (restricted, escape) in [
        (
            json!({"path": "/in/{*rest}", "rewrite": "/admin/{*rest}"}),
            "GET /admin/x escapes",
        ),
        (
            json!({"path": "/tasks", "methods": ["GET"], "grpc": "todo.Tasks/List"}),
            "POST /todo.Tasks/List escapes",
        ),
    ] {
        let restricted = merged(&route(restricted), &json!({"allow": "10.0.0.0/8"}));
        let found = holes_of_routes(&json!([all, restricted]));
        assert!(found.contains(escape), "{found}");
    }
}

#[test]
fn route_to_the_same_upstream_on_another_host_is_no_way_around_a_rule() {
    let own = json!({"path": "/**", "host": "a.test", "service": "shop"});
    let other = merged(&own, &json!({"host": "b.test"}));
    let admin = json!({"path": "/admin/**", "host": "a.test", "strict": true});

    for (keys, escape) in [
        (json!({}), "GET b.test/admin/x escapes"),
        (json!({"rewrite": "/admin/**"}), "GET b.test/x escapes"),
        (
            json!({"path": "/api/**", "rewrite": "/**"}),
            "GET b.test/api/admin/x escapes",
        ),
        (json!({"service": "blog"}), ""),
        (json!({"preserve-host": true}), ""),
    ] {
        let routes = json!([own, merged(&other, &keys)]);
        for (table, access) in as_each_kind(&json!([admin]), &routes) {
            let found = holes(&table, &access).concat();
            assert!(
                found.contains(escape) && found.is_empty() == escape.is_empty(),
                "{table} {access}: {found}"
            );
        }
    }

    let rules = json!([admin, {"path": "/admin/**", "host": "b.test"}]);
    for (table, access) in as_each_kind(&rules, &json!([own, other])) {
        assert_eq!(holes(&table, &access), [""; 0], "{table} {access}");
    }
}

#[test]
fn policy_for_another_purpose_ends_a_limit_only_in_writing() {
    let check = |inner: Value| {
        let paths = json!([{"path": "/**", "limits": ["1/s"]}, inner]);
        holes(&json!({"policies": {"paths": paths}}), &json!([])).concat()
    };
    let found = check(json!({"path": "/pay", "critical": true}));
    assert!(
        found.starts_with("GET /pay escapes the policy paths.0"),
        "{found}"
    );
    assert_eq!(
        check(json!({"path": "/pay", "critical": true, "limits": []})),
        ""
    );
    assert_eq!(check(json!({"path": "/free"})), "");

    let gold = json!({"rate": "9/s", "scopes": ["gold"]});
    let found = check(json!({"path": "/api/**", "limits": [gold]}));
    assert!(found.contains("add a limit without `scopes`"), "{found}");
    assert_eq!(
        check(json!({"path": "/api/**", "limits": ["2/s", gold]})),
        ""
    );
}

/// G4.
#[test]
fn hole_is_found_among_thousands_of_rules_and_hosts() {
    let hosts: Vec<_> = (0..1000).map(|number| format!("t{number}.test")).collect();
    let mut routes = vec![json!({"path": "/**", "hosts": hosts, "service": "shop"})];
    for host in &hosts[..999] {
        routes.push(json!({"path": "/admin/**", "host": host, "status": 403}));
    }
    assert!(holes_of_routes(&json!(routes)).contains("GET t999.test/admin/x"));

    routes.remove(0);
    for host in &hosts {
        routes.push(json!({"path": "/**", "host": host, "service": "shop"}));
    }
    assert!(holes_of_routes(&json!(routes)).contains("GET t999.test/admin/x"));
}

#[test]
fn mistakes_that_let_nobody_in_only_get_a_warning() {
    let ask = json!({"url": "http://a/check", "login": "/in?rd={uri}"});
    let admin = json!({"path": "/**", "host": "admin.example.com", "service": "a"});
    for (route, access, warning) in [
        (
            json!({"path": "/static/", "service": "a"}),
            json!([]),
            "write /static/{*rest}",
        ),
        (
            json!({"path": "/**", "service": "a", "auth-request": ask}),
            json!([]),
            "/in needs a login itself",
        ),
        (
            admin,
            json!([{"path": "/**", "host": "admin.exmple.com", "public": true}]),
            "check its spelling",
        ),
    ] {
        let table = json!({"routes": [route]});
        assert_eq!(holes(&table, &access), [""; 0]);
        let found = remarks(&serde_json::from_value(table).unwrap(), &access).concat();
        assert!(found.contains(warning), "{found}");
    }
}
