//! What `catena ctl svc ls` shows of the registrations of other programs.

use anyhow::{Result, ensure};

use super::process::catena;
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(ctl_svc_lists_all_layouts_and_unreadable_keys)];

const KEYS: [(&str, &str); 9] = [
    (
        "/registry/v1/default/shop/a",
        r#"{"v":1,"id":"a","service":"shop","endpoints":["grpc://127.0.0.1:1"],"version":"2\u001b[2J","weight":5,"zone":"east","metadata":{"track":"canary"}}"#,
    ),
    (
        "/registry/v1/default/shop/b",
        r#"{"v":1,"id":"other","service":"shop","endpoints":["grpc://127.0.0.1:2"]}"#,
    ),
    // The copy of `shop/a` for go-zero.
    ("shop.rpc/7587862094724130560", "127.0.0.1:1"),
    ("shop/order/7587862094724130561", "127.0.0.1:3"),
    ("Order.Rpc/7587862094724130562", "127.0.0.1:4"),
    ("Order.Rpc/7587862094724130563", "no address"),
    (
        "/microservices/demo/helloworld.Greeter/1",
        r#"{"id":"1","name":"demo/helloworld.Greeter","endpoints":["grpc://127.0.0.1:5"]}"#,
    ),
    ("/microservices/a\u{1b}b/1", "{}"),
    ("invoices/7", "other data"),
];

async fn ctl_svc_lists_all_layouts_and_unreadable_keys(f: &Fixture<'_>) -> Result<()> {
    for (key, value) in KEYS {
        f.ok(&["put", key, value])?;
    }
    let endpoints = format!("--endpoints={}", f.cluster.endpoints());
    let list = |args: &[&str]| catena()?.run(&[&["ctl", "svc", &endpoints, "ls"], args].concat());
    let flat = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (all, shop) = (list(&[])?, list(&["shop"])?);
    for (key, _) in KEYS {
        f.ok(&["del", key])?;
    }

    let expected = r"SERVICE INSTANCES VERSIONS Order.Rpc 1 - demo/helloworld.Greeter 1 - shop 1 2\u{1b}[2J shop/order 1 -";
    ensure!(flat(&all.stdout) == expected, "{}", all.stdout);
    let expected = r"ID ENDPOINTS STATE VERSION ZONE LABELS a grpc://127.0.0.1:1 up, weight 5 2\u{1b}[2J east track=canary";
    ensure!(flat(&shop.stdout) == expected, "{}", shop.stdout);
    let wrong_id = "cannot read /registry/v1/default/shop/b: `id` differs from the id in the key";
    ensure!(shop.stderr.contains(wrong_id), "{}", shop.stderr);
    for warning in [
        wrong_id,
        "cannot read Order.Rpc/7587862094724130563: the value is not an address",
        r"cannot read /microservices/a\u{1b}b/1: invalid service name",
    ] {
        ensure!(all.stderr.contains(warning), "{}", all.stderr);
    }
    ensure!(!all.stderr.contains('\u{1b}'), "{:?}", all.stderr);
    Ok(())
}
