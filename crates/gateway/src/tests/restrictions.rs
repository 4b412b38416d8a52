//! The promise: a restriction holds for every request that it matches, unless a rule inside it matches too.
//!
//! The model knows nothing of precedence or trees. For it, a pattern is the set of paths that it matches.

use std::{collections::BTreeSet, os::unix::fs::symlink};

use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{
    fixture::{
        TestGateway,
        echo_service::{EchoService, Message},
        http_client::Client,
    },
    warnings::warnings,
};
use crate::routing::survey::{Outcome, Setup, Survey, describe_request};

const DOCUMENTS: u64 = 60;
const REQUESTS: usize = 20;

/// From the widest to the narrowest. Each host of a request matches the patterns up to its position.
const HOST_PATTERNS: [Option<&str>; 3] = [None, Some("*.localhost"), Some("shop.localhost")];
const HOSTS: [&str; 3] = ["localhost", "api.localhost", "Shop.localhost:80"];

const METHODS: [&str; 3] = ["GET", "POST", "DELETE"];

#[derive(Debug, PartialEq)]
struct Rule {
    pattern: Vec<&'static str>,
    host: usize,
    /// `None` for all methods.
    method: Option<&'static str>,
    is_restriction: bool,
}

#[derive(Debug)]
struct Request {
    method: &'static str,
    host: usize,
    path: Vec<&'static str>,
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Refused,
    /// It passes a restriction of its method, through a rule that does not name that method.
    PassesWithWarning,
    Passes,
}

fn matches(pattern: &[&str], path: &[&str]) -> bool {
    match (pattern, path) {
        (["**"], _) | ([], []) => true,
        ([wanted, pattern @ ..], [found, path @ ..]) => {
            (wanted == found || wanted.starts_with(':')) && matches(pattern, path)
        }
        _ => false,
    }
}

/// All paths of up to three segments.
fn all_paths() -> Vec<Vec<&'static str>> {
    let mut paths = vec![vec![]];
    for shorter in 0..1 + 3 + 9 {
        let longer = ["a", "b", "c"].map(|segment| [&paths[shorter][..], &[segment]].concat());
        paths.extend(longer);
    }
    paths
}

impl Rule {
    fn paths(&self) -> BTreeSet<Vec<&'static str>> {
        let paths = all_paths().into_iter();
        paths.filter(|path| matches(&self.pattern, path)).collect()
    }

    fn applies_to(&self, request: &Request) -> bool {
        self.host <= request.host
            && self.method.is_none_or(|method| method == request.method)
            && matches(&self.pattern, &request.path)
    }

    fn is_inside(&self, outer: &Self) -> bool {
        if self.pattern == outer.pattern && self.host == outer.host {
            return self.method.is_some() && outer.method.is_none();
        }
        self.host >= outer.host && self.paths().is_subset(&outer.paths())
    }
}

fn verdict(rules: &[Rule], request: &Request) -> Verdict {
    let matching = Vec::from_iter(rules.iter().filter(|rule| rule.applies_to(request)));
    let mut verdict = Verdict::Passes;
    for restriction in matching.iter().filter(|rule| rule.is_restriction) {
        let exceptions = Vec::from_iter(matching.iter().filter(|rule| rule.is_inside(restriction)));
        if exceptions.is_empty() {
            return Verdict::Refused;
        }

        let is_silent = |rule: &&&Rule| rule.method.is_none() && !rule.is_restriction;
        if restriction.method.is_some() && exceptions.iter().all(is_silent) {
            verdict = Verdict::PassesWithWarning;
        }
    }
    verdict
}

/// The first rule matches everything.
fn draw_rules(random: &mut StdRng) -> Vec<Rule> {
    let mut rules = vec![Rule {
        pattern: vec!["**"],
        host: 0,
        method: None,
        is_restriction: false,
    }];
    for _ in 0..7 {
        let mut pattern = [":x", ":y"]
            .map(|name| *["a", "b", name].choose(random).unwrap())
            .to_vec();
        pattern.truncate(random.random_range(0..=2));
        if pattern.is_empty() || random.random_bool(0.7) {
            pattern.push("**");
        }

        let rule = Rule {
            pattern,
            host: *[0, 0, 1, 2].choose(random).unwrap(),
            method: *[None, None, None, Some("POST"), Some("DELETE")]
                .choose(random)
                .unwrap(),
            is_restriction: random.random_bool(0.4),
        };
        let repeats = |other: &Rule| {
            (&other.pattern, other.host, other.method) == (&rule.pattern, rule.host, rule.method)
        };
        if !rules.iter().any(repeats) {
            rules.push(rule);
        }
    }
    rules
}

/// Each rule gets the keys of `open` or of `restricted`.
fn document(rules: &[Rule], [open, restricted]: &[Value; 2]) -> Value {
    Value::from_iter(rules.iter().map(|rule| {
        let keys = if rule.is_restriction {
            restricted
        } else {
            open
        };
        let mut table = keys.clone();
        table["path"] = format!("/{}", rule.pattern.join("/")).into();
        if let Some(host) = HOST_PATTERNS[rule.host] {
            table["host"] = host.into();
        }
        if let Some(method) = rule.method {
            table["methods"] = json!([method]);
        }
        table
    }))
}

/// Sends a request in a way that some service reads as the same request. Returns its status.
async fn send_disguised(
    client: &mut Client,
    request: &Request,
    random: &mut StdRng,
) -> (String, u16) {
    let path = format!("/{}", request.path.join("/"));
    let mut headers = vec![("host", HOSTS[request.host])];
    let (method, target) = match random.random_range(0..6) {
        0 => (request.method, path.to_uppercase()),
        1 => (request.method, format!("/{path}/")),
        2 => (request.method, path.replace('a', "%61")),
        3 if !request.path.is_empty() => (request.method, format!("{path};v=1")),
        4 => ("POST", format!("{path}?_method={}", request.method)),
        _ => {
            headers.push(("x-http-method-override", request.method));
            ("POST", path)
        }
    };
    let response = client.call_with(method, &target, &headers, "").await;
    (format!("{method} {target} {headers:?}"), response.status)
}

/// `apply` puts a list of rules into effect, and returns whether it gets a warning or a refusal.
async fn compare(gateway: &TestGateway, kinds: [Value; 2], apply: impl Fn(&Value) -> bool) {
    let mut client = gateway.client().await;
    for seed in 0..DOCUMENTS {
        let mut random = StdRng::seed_from_u64(seed);
        let rules = draw_rules(&mut random);
        let document = document(&rules, &kinds);
        let warns_of_escapes = apply(&document);

        for path in all_paths().choose_multiple(&mut random, REQUESTS) {
            let request = Request {
                method: METHODS.choose(&mut random).unwrap(),
                host: random.random_range(0..HOSTS.len()),
                path: path.clone(),
            };
            let target = format!("/{}", path.join("/"));
            let headers = [("host", HOSTS[request.host])];
            let status = client
                .call_with(request.method, &target, &headers, "")
                .await
                .status;

            let verdict = verdict(&rules, &request);
            let agrees = match verdict {
                Verdict::Refused => [401, 403].contains(&status),
                Verdict::PassesWithWarning => status == 200 && warns_of_escapes,
                Verdict::Passes => status == 200,
            };
            assert!(
                agrees,
                "the model disagrees: {request:?} is {verdict:?}, but gets {status}: {document}"
            );

            if verdict == Verdict::Refused {
                let (sent, status) = send_disguised(&mut client, &request, &mut random).await;
                assert!(
                    [401, 403].contains(&status),
                    "the model disagrees: {sent} gets {status}: {document}"
                );
            }
        }
    }
}

fn has_escape(warnings: &[String]) -> bool {
    warnings
        .iter()
        .any(|warning| warning.contains("list the `methods`"))
}

/// G1.
#[tokio::test]
async fn restricted_routes_agree_with_the_model() {
    let gateway = TestGateway::for_all_hosts().await;
    let (shop, login) = (EchoService::start().await, EchoService::start().await);
    login.respond_with(Message::new("401", &[]));

    for restricted in [
        json!({"status": 403}),
        json!({"url": shop.url(), "allow": "192.0.2.0/24"}),
        json!({"url": shop.url(), "auth-request": {"url": login.url(), "path": "/check"}}),
    ] {
        let apply = |routes: &Value| {
            gateway.set_routes(routes.clone());
            let parsed: crate::routing::RoutingSettings =
                serde_json::from_value(routes.clone()).unwrap();
            let is_refused = !parsed.warnings().is_empty();
            is_refused || has_escape(&warnings(&json!({"routes": routes}), &json!([])))
        };
        compare(&gateway, [json!({"url": shop.url()}), restricted], apply).await;
    }
}

/// G1.
#[tokio::test]
async fn access_rules_agree_with_the_model() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_routes(json!([{"path": "/**", "status": 200}]));

    let apply = |rules: &Value| {
        gateway.set_access(rules.clone());
        has_escape(&warnings(&json!({}), rules))
    };
    compare(
        &gateway,
        [json!({"public": true}), json!({"scopes": ["admin"]})],
        apply,
    )
    .await;
}

/// G6.
#[tokio::test]
async fn explanation_agrees_with_the_gateway() {
    let gateway = TestGateway::for_all_hosts().await;
    let shop = EchoService::start().await;
    let kinds = [
        json!({"url": shop.url()}),
        json!({"url": shop.url(), "allow": "192.0.2.0/24"}),
        json!({"url": shop.url(), "auth-request": {"url": shop.url(), "path": "/check"}}),
        json!({"status": 410}),
        json!({"service": "absent"}),
    ];

    let mut client = gateway.client().await;
    for seed in 0..DOCUMENTS {
        let mut random = StdRng::seed_from_u64(seed);
        let drawn = [(); 2].map(|()| kinds.choose(&mut random).unwrap().clone());
        // Without the catch-all, some requests have no route.
        let rules = &draw_rules(&mut random)[seed as usize % 2..];
        let site = json!({"host": HOST_PATTERNS[2], "maintenance": random.random_bool(0.3)});
        let table = json!({"routes": document(rules, &drawn), "web": {"sites": [site]}});

        gateway.configure(table.clone());
        let tables = serde_json::from_value(table.clone()).unwrap();
        let survey = Survey::new(tables, Setup::with_auth(None), gateway.app.registry());

        for path in all_paths().choose_multiple(&mut random, REQUESTS) {
            let (method, host) = (
                METHODS.choose(&mut random).unwrap(),
                HOSTS.choose(&mut random).unwrap(),
            );
            let mut path = format!("/{}", path.join("/"));
            if random.random_bool(0.2) {
                path = path.to_uppercase();
            }

            let address = gateway.address().ip();
            let request = describe_request(method, &path, Some(host), &[], Some(address)).unwrap();
            let outcome = survey.explain(request).await.outcome;
            let explained = match outcome {
                Outcome::Refused { status, .. } => status,
                Outcome::Fails(_) | Outcome::Served(_) => 200,
            };
            // An explanation knows nothing about the body.
            let headers = [("host", *host), ("content-type", "application/json")];
            let response = client.call_with(method, &path, &headers, "").await;
            assert_eq!(
                response.status, explained,
                "{method} {host}{path} is `{outcome}` with {table}"
            );
        }
    }
}

/// G2.
#[tokio::test]
async fn restricted_folder_is_restricted_under_all_of_its_names() {
    let gateway = TestGateway::for_all_hosts().await;
    let www = gateway.www();
    gateway.write_file("v1/staff/pay.txt", "secret");
    gateway.write_file("v1/staff/help/faq.txt", "open");
    gateway.write_file("v1/news.txt", "open");
    symlink("v1", www.join("current")).unwrap();
    symlink("v1/staff", www.join("office")).unwrap();
    symlink("staff", www.join("v1/team")).unwrap();

    // Folders, each with the path of `pay.txt` in it.
    let names = [
        ("v1", "staff/"),
        ("current", "staff/"),
        ("current/staff", ""),
        ("office", ""),
    ];
    let links_inside = [("v1", "team/"), ("current", "team/")];

    for (folder, below) in names {
        for (other_folder, other_below) in names.into_iter().chain(links_inside) {
            let route = |path: &str, folder: &str| json!({"path": path, "folder": www.join(folder), "rewrite": "/**"});
            let routes = json!([
                route("/own/**", folder),
                {"path": format!("/own/{below}**"), "methods": ["GET"], "status": 403},
                route("/other/**", other_folder),
                route("/help/**", "current/staff/help"),
                route("/site/**", "current"),
            ]);
            gateway.configure_with_files(json!({"routes": routes}));

            let response = gateway
                .get(&format!("/other/{other_below}pay.txt"), &[])
                .await;
            assert_eq!(response.status, 403, "a link avoids the rule: {routes}");
            for path in ["/help/faq.txt", "/site/news.txt"] {
                assert_eq!(
                    gateway.get(path, &[]).await.body,
                    "open",
                    "{path}: {routes}"
                );
            }
        }
    }
}
