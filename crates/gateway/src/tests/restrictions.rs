//! The promise: a restriction holds for every request that it matches, unless a rule inside it matches too.
//! And a document that can be published has no such inner rule, unless it is a written exception.
//!
//! The model knows nothing of precedence or trees. For it, a pattern is the set of paths that it matches.

use std::{collections::BTreeSet, os::unix::fs::symlink};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{
    fixture::{
        TestGateway,
        echo_service::{EchoService, Message},
        http_client::Client,
    },
    holes::holes,
};
use crate::routing::survey::{Outcome, Setup, Survey, describe_request};

const DOCUMENTS: u64 = 60;
const REQUESTS: usize = 20;

/// How many documents are searched for holes, which needs no gateway.
const CHECKED_DOCUMENTS: u64 = 400;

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
    /// Whether an open route says that it is open. An open access rule always does.
    says_open: bool,
}

#[derive(Debug)]
struct Request {
    method: &'static str,
    host: usize,
    path: Vec<&'static str>,
}

/// What the rules are.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// Routes, of which the restrictions have `allow` or `auth-request`.
    Route,
    /// Routes, of which the restrictions have a fixed status.
    Block,
    Access,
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

fn all_requests() -> impl Iterator<Item = Request> {
    all_paths().into_iter().flat_map(|path| {
        let on_host = move |host| {
            METHODS.map(|method| Request {
                method,
                host,
                path: path.clone(),
            })
        };
        (0..HOSTS.len()).flat_map(on_host)
    })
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

/// Whether a restriction matches the request, and no rule inside that restriction does.
fn is_refused(rules: &[Rule], request: &Request) -> bool {
    let matching: Vec<_> = rules
        .iter()
        .filter(|rule| rule.applies_to(request))
        .collect();
    let mut restrictions = matching.iter().filter(|rule| rule.is_restriction);
    restrictions.any(|strict| !matching.iter().any(|rule| rule.is_inside(strict)))
}

/// A restriction that a served request escapes without a written exception: on its own host, or because the
/// request names another host than that of the restriction. All rules are for one site.
fn escaped<'a>(rules: &'a [Rule], request: &Request, kind: Kind) -> Option<&'a Rule> {
    let matching: Vec<_> = rules
        .iter()
        .filter(|rule| rule.applies_to(request))
        .collect();
    let is_written = |rule: &Rule, strict: &Rule| match kind {
        Kind::Route => rule.says_open,
        // Such a block only refuses what no other route takes.
        Kind::Block if strict.pattern == ["**"] => {
            rule.says_open || strict.method.is_none() || rule.method.is_some()
        }
        Kind::Block => rule.says_open,
        Kind::Access => strict.method.is_none() || rule.method.is_some(),
    };

    let is_escaped = |strict: &&Rule| {
        if strict.applies_to(request) {
            // A restriction inside takes the place of this one.
            let ends_it = |rule: &&Rule| {
                rule.is_inside(strict) && (rule.is_restriction || is_written(rule, strict))
            };
            return !matching.iter().any(ends_it);
        }

        let on_its_host = Request {
            host: strict.host,
            path: request.path.clone(),
            ..*request
        };
        let has_no_site = kind == Kind::Block && strict.pattern == ["**"];
        let is_for_other_hosts = |rule: &&Rule| {
            rule.paths().is_subset(&strict.paths())
                && (rule.is_restriction || rule.says_open || kind == Kind::Access)
                && (kind != Kind::Access || rule.pattern != ["**"])
        };
        // An escape from such a rule is found when that rule has its turn.
        let repeats_it =
            |rule: &&Rule| rule.is_restriction && strict.paths().is_subset(&rule.paths());
        strict.applies_to(&on_its_host)
            && !matching.iter().any(repeats_it)
            && !rules
                .iter()
                .any(|rule| rule.applies_to(&on_its_host) && rule.is_inside(strict))
            && !has_no_site
            && !matching.iter().any(is_for_other_hosts)
    };
    rules
        .iter()
        .filter(|rule| rule.is_restriction)
        .find(is_escaped)
}

/// The first rule matches everything.
fn draw_rules(random: &mut StdRng) -> Vec<Rule> {
    let mut rules = vec![Rule {
        pattern: vec!["**"],
        host: 0,
        method: None,
        is_restriction: false,
        says_open: false,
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
            says_open: random.random_bool(0.6),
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

/// Each rule gets the keys of `silent`, `open` or `restricted`.
fn document(rules: &[Rule], [silent, open, restricted]: &[Value; 3]) -> Value {
    Value::from_iter(rules.iter().map(|rule| {
        let keys = if rule.is_restriction {
            restricted
        } else if rule.says_open {
            open
        } else {
            silent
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

async fn status_of(client: &mut Client, request: &Request) -> u16 {
    let target = format!("/{}", request.path.join("/"));
    let headers = [("host", HOSTS[request.host])];
    client
        .call_with(request.method, &target, &headers, "")
        .await
        .status
}

fn draw_requests(random: &mut StdRng) -> Vec<Request> {
    let paths = all_paths();
    let mut request = || Request {
        method: METHODS.choose(random).unwrap(),
        host: random.random_range(0..HOSTS.len()),
        path: paths.choose(random).unwrap().clone(),
    };
    (0..REQUESTS).map(|_| request()).collect()
}

/// `apply` puts a list of rules into effect, whether or not it has holes.
async fn compare(gateway: &TestGateway, keys: &[Value; 3], apply: impl Fn(&Value)) {
    let mut client = gateway.client().await;
    for seed in 0..DOCUMENTS {
        let mut random = StdRng::seed_from_u64(seed);
        let rules = draw_rules(&mut random);
        let document = document(&rules, keys);
        apply(&document);

        for request in draw_requests(&mut random) {
            let status = status_of(&mut client, &request).await;
            let is_refused = is_refused(&rules, &request);
            let expected: &[u16] = if is_refused { &[401, 403] } else { &[200] };
            assert!(
                expected.contains(&status),
                "the model disagrees: {request:?} gets {status}: {document}"
            );

            if is_refused {
                let (sent, status) = send_disguised(&mut client, &request, &mut random).await;
                assert!(
                    expected.contains(&status),
                    "the model disagrees: {sent} gets {status}: {document}"
                );
            }
        }
    }
}

/// The keys of silent, open and restricted routes, for each kind of restriction.
fn route_keys(shop: &str, login: &str) -> [(Kind, [Value; 3]); 3] {
    let silent = json!({"url": shop});
    let open = json!({"url": shop, "allow": "::/0", "auth-request": "off"});
    [
        (Kind::Block, json!({"status": 403})),
        (Kind::Route, json!({"url": shop, "allow": "192.0.2.0/24"})),
        (
            Kind::Route,
            json!({"url": shop, "auth-request": {"url": login, "path": "/check"}}),
        ),
    ]
    .map(|(kind, restricted)| (kind, [silent.clone(), open.clone(), restricted]))
}

fn access_keys() -> [Value; 3] {
    [
        json!({"public": true}),
        json!({"public": true}),
        json!({"scopes": ["admin"]}),
    ]
}

/// G1.
#[tokio::test]
async fn restricted_routes_agree_with_the_model() {
    let gateway = TestGateway::for_all_hosts().await;
    let (shop, login) = (EchoService::start().await, EchoService::start().await);
    login.respond_with(Message::new("401", &[]));

    for (_, keys) in route_keys(&shop.url(), &login.url()) {
        compare(&gateway, &keys, |routes| gateway.set_routes(routes.clone())).await;
    }
}

/// G1.
#[tokio::test]
async fn access_rules_agree_with_the_model() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_routes(json!([{"path": "/**", "status": 200}]));
    compare(&gateway, &access_keys(), |rules| {
        drop(gateway.set_access(rules.clone()))
    })
    .await;
}

/// G4. The two tests above show that the gateway serves the requests that the model does not refuse.
#[test]
fn no_request_escapes_a_published_document_without_a_written_exception() {
    let access = (Kind::Access, access_keys());
    for (kind, keys) in route_keys("http://shop", "http://login")
        .into_iter()
        .chain([access])
    {
        let mut published = 0;
        for seed in 0..CHECKED_DOCUMENTS {
            let mut random = StdRng::seed_from_u64(seed);
            let mut rules = draw_rules(&mut random);
            rules.truncate(random.random_range(2..=6));
            let document = document(&rules, &keys);

            let found = if kind == Kind::Access {
                holes(
                    &json!({"routes": [{"path": "/**", "status": 200}]}),
                    &document,
                )
            } else {
                holes(&json!({"routes": document}), &json!([]))
            };
            if !found.is_empty() || !rules.iter().any(|rule| rule.is_restriction) {
                continue;
            }

            published += 1;
            for request in all_requests().filter(|request| !is_refused(&rules, request)) {
                let escaped = escaped(&rules, &request, kind);
                assert_eq!(
                    escaped, None,
                    "the model disagrees: {request:?} passes {document}"
                );
            }
        }
        assert!(published > CHECKED_DOCUMENTS / 10, "{kind:?}: {published}");
    }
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
        let drawn = [(); 3].map(|()| kinds.choose(&mut random).unwrap().clone());
        // Without the catch-all, some requests have no route.
        let rules = &draw_rules(&mut random)[seed as usize % 2..];
        let site = json!({"host": HOST_PATTERNS[2], "maintenance": random.random_bool(0.3)});
        let table = json!({"routes": document(rules, &drawn), "web": {"sites": [site]}});

        gateway.configure(table.clone());
        let tables = serde_json::from_value(table.clone()).unwrap();
        let survey = Survey::new(tables, Setup::with_auth(None), gateway.app.registry());

        for path in all_paths().sample(&mut random, REQUESTS) {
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
