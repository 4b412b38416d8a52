//! The promise: a restriction holds for every request that it matches, unless a rule inside it matches too.
//!
//! The model knows nothing of precedence or trees. For it, a pattern is the set of paths that it matches.

use std::collections::BTreeSet;

use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::fixture::TestGateway;

const DOCUMENTS: u64 = 60;
const REQUESTS: usize = 25;

/// From the widest to the narrowest. Each host of a request matches the patterns up to its position.
const HOST_PATTERNS: [Option<&str>; 3] = [None, Some("*.localhost"), Some("shop.localhost")];
const HOSTS: [&str; 3] = ["localhost", "api.localhost", "Shop.localhost:80"];

#[derive(Debug, PartialEq)]
struct Rule {
    pattern: Vec<&'static str>,
    host: usize,
    is_restriction: bool,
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

fn is_refused(rules: &[Rule], host: usize, path: &[&str]) -> bool {
    let set = |rule: &Rule| {
        BTreeSet::from_iter(
            all_paths()
                .into_iter()
                .filter(|path| matches(&rule.pattern, path)),
        )
    };
    let is_inside = |inner: &Rule, outer: &Rule| {
        inner != outer && inner.host >= outer.host && set(inner).is_subset(&set(outer))
    };

    let matching = || {
        rules
            .iter()
            .filter(|rule| rule.host <= host && matches(&rule.pattern, path))
    };
    matching().any(|rule| rule.is_restriction && !matching().any(|other| is_inside(other, rule)))
}

/// The first rule matches everything.
fn draw_rules(random: &mut StdRng) -> Vec<Rule> {
    let mut rules = vec![Rule {
        pattern: vec!["**"],
        host: 0,
        is_restriction: false,
    }];
    for _ in 0..6 {
        let mut pattern = [":x", ":y"]
            .map(|name| *["a", "b", name].choose(random).unwrap())
            .to_vec();
        pattern.truncate(random.random_range(0..=2));
        if pattern.is_empty() || random.random_bool(0.7) {
            pattern.push("**");
        }

        let host = *[0, 0, 1, 2].choose(random).unwrap();
        if !rules
            .iter()
            .any(|rule| rule.pattern == pattern && rule.host == host)
        {
            rules.push(Rule {
                pattern,
                host,
                is_restriction: random.random_bool(0.4),
            });
        }
    }
    rules
}

/// `apply` gets the list of rules, each with the keys of `open` or of `restricted`.
async fn compare(gateway: &TestGateway, [open, restricted]: [Value; 2], apply: impl Fn(Value)) {
    let mut client = gateway.client().await;
    for seed in 0..DOCUMENTS {
        let mut random = StdRng::seed_from_u64(seed);
        let rules = draw_rules(&mut random);
        let document = Value::from_iter(rules.iter().map(|rule| {
            let mut table = if rule.is_restriction {
                restricted.clone()
            } else {
                open.clone()
            };
            table["path"] = format!("/{}", rule.pattern.join("/")).into();
            if let Some(host) = HOST_PATTERNS[rule.host] {
                table["host"] = host.into();
            }
            table
        }));
        apply(document.clone());

        for path in all_paths().choose_multiple(&mut random, REQUESTS) {
            let host = random.random_range(0..HOSTS.len());
            let target = format!("/{}", path.join("/"));
            let response = client
                .call_with("GET", &target, &[("host", HOSTS[host])], "")
                .await;

            let expected: &[u16] = if is_refused(&rules, host, path) {
                &[401, 403]
            } else {
                &[200]
            };
            assert!(
                expected.contains(&response.status),
                "the model disagrees: {}{target} with {document}: {response:?}",
                HOSTS[host]
            );
        }
    }
}

#[tokio::test]
async fn restricted_routes_agree_with_the_model() {
    let gateway = TestGateway::for_all_hosts().await;
    for restricted in [
        json!({"status": 403}),
        json!({"status": 200, "allow": "192.0.2.0/24"}),
    ] {
        let kinds = [json!({"status": 200}), restricted];
        compare(&gateway, kinds, |routes| gateway.set_routes(routes)).await;
    }
}

#[tokio::test]
async fn access_rules_agree_with_the_model() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_routes(json!([{"path": "/**", "status": 200}]));

    let kinds = [json!({"public": true}), json!({"scopes": ["admin"]})];
    compare(&gateway, kinds, |rules| drop(gateway.set_access(rules))).await;
}
