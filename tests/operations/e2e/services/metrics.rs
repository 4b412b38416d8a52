//! `docs/reference/metrics.md` is generated from the metrics of running services. After a change,
//! this command writes it again:
//!
//! ```text
//! UPDATE=1 tests/run e2e reference_of_metrics
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Result, ensure};
use framework::{http_get, wait_until};

use super::{
    operator::{Operator, PROPAGATION_TIMEOUT},
    process::create_user,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(reference_of_metrics_is_current).catena_only()];

const INTRODUCTION: &str = "\
# Metrics

<!-- Generated from running services: UPDATE=1 tests/run e2e reference_of_metrics -->

Every service serves these metrics at `/metrics`, in Prometheus's text format. A gateway serves them on its
[admin port](../gateway/overview.md#the-admin-port). With `--auth`, the request needs the scope `metrics`. A metric appears when its feature
is in use. The members of the store have [etcd's metrics](../store/etcd.md) on their client ports. The pages
of [the mesh](../services/mesh.md) and of [regions](../operations/regions.md) name further metrics.

| metric | type | labels | meaning |
|---|---|---|---|
";

/// Makes the gateway use every feature that has metrics.
const DOCUMENT: &str = "
[[gateway.policies.paths]]
path = '/users'
serve = 'guarded'
limits = [{ rate = '1/h', shared = true }]
";

/// The rows of the table, for the metrics in a text.
fn rows(text: &str) -> String {
    let mut labels: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, rest) in text.lines().filter_map(|line| line.split_once('{')) {
        let names = rest
            .split("\",")
            .filter_map(|label| Some(label.split_once("=\"")?.0));
        let name = name.strip_suffix("_bucket").unwrap_or(name);
        labels
            .entry(name)
            .or_default()
            .extend(names.filter(|label| *label != "le"));
    }

    let comments = |kind: &'static str| -> BTreeMap<&str, &str> {
        let lines = text.lines().filter_map(|line| line.strip_prefix(kind));
        lines.filter_map(|line| line.split_once(' ')).collect()
    };
    let help = comments("# HELP ");
    let row = |(name, kind): (&str, &str)| {
        let labels = labels.get(name).into_iter().flatten();
        let labels: Vec<String> = labels.map(|label| format!("`{label}`")).collect();
        let help = help.get(name).map_or("", |help| help.trim_end_matches('.'));
        format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "))
    };
    comments("# TYPE ").into_iter().map(row).collect()
}

async fn reference_of_metrics_is_current(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    operator.put("gateway", DOCUMENT)?;

    let user = operator.start("user", &[]).await?;
    let chat = operator
        .start("chat", &["--chat-listen=127.0.0.1:0"])
        .await?;

    // Nothing listens there, so shared limits use the store.
    let gateway = operator
        .start("gateway", &["--gateway-redis=redis://127.0.0.1:1"])
        .await?;

    let dir = tempfile::tempdir()?;
    let flags = [
        "order-database",
        "notification-database",
        "queue-url",
        "collector-database",
    ];
    let [orders, notifications, queue, traces] =
        flags.map(|flag| format!("--{flag}=sqlite:{}/{flag}.db", dir.path().display()));
    let chain = operator.start("order", &[&orders, &queue]).await?;

    let notifier = operator
        .start("notification", &[&notifications, &queue])
        .await?;
    let collector = operator.start("collector", &[&traces]).await?;
    let services = [&user, &chat, &gateway, &chain, &notifier, &collector];
    for service in services {
        service.wait_ready().await?;
    }
    create_user(&gateway.address).await?;

    let refused =
        async || (http_get(&gateway.address, "/users").await.ok()?.status == 429).then_some(());
    wait_until("the limit applies", PROPAGATION_TIMEOUT, refused).await?;

    // These metrics appear last: after the gateway has exchanged its usage with the other gateways,
    // after its second check of Redis, and after the first measurements of the order service.
    let late = [
        "setting_failing",
        "policy_limit_gateways",
        "queue_lag",
        "queue_dead_letters",
        "queue_parked",
        "outbox_age_seconds",
        "orders",
        "spans_exported_total",
    ];

    let text = wait_until(
        "all metrics have samples",
        PROPAGATION_TIMEOUT,
        async || {
            let mut text = String::new();
            for service in services {
                text += &http_get(&service.admin, "/metrics").await.ok()?.body;
            }
            late.iter()
                .all(|name| text.contains(&format!("catena_{name}{{")))
                .then_some(text)
        },
    )
    .await?;

    let page = format!("{INTRODUCTION}{}", rows(&text));
    let path = framework::root().join("docs/reference/metrics.md");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &page)?;
    }
    ensure!(
        fs::read_to_string(&path)? == page,
        "metrics.md is out of date; it should be:\n{page}"
    );

    operator
        .clean_up(f, vec![gateway, notifier, chain, chat, user, collector])
        .await
}
