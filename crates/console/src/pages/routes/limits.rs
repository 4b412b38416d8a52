//! The table of policies, with the counts of all gateways.

use std::collections::BTreeMap;

use catena_collector::ProcessReport;
use maud::{Html, html};
use serde_json::Value;

use crate::{
    language::t,
    secrets::hide,
    sources::routes::{Limit, POLICIES, Rule, list, text},
    view::{Tone, badge, is_empty, table},
};

/// The metrics of all running gateways, by their name and their policy.
struct Metrics<'a>(BTreeMap<(&'a str, &'a str), Vec<Sample<'a>>>);

/// Labels and a value.
type Sample<'a> = (&'a BTreeMap<String, String>, f64);

impl<'a> Metrics<'a> {
    fn of(processes: &'a [ProcessReport]) -> Self {
        let mut all = Self(BTreeMap::new());
        let running = processes.iter().filter(|it| !it.has_stopped);
        for metric in running.flat_map(|it| &it.metrics) {
            if let Some((name, policy)) = metric
                .name
                .strip_prefix("catena_policy_")
                .zip(metric.labels.get("policy"))
            {
                all.0
                    .entry((name, policy))
                    .or_default()
                    .push((&metric.labels, metric.value));
            }
        }
        all
    }

    /// The sum of the samples whose labels pass a test; `None` without such samples.
    fn sum(&self, name: &str, policy: &str, test: impl Fn(&str, &str) -> bool) -> Option<f64> {
        let samples = self.0.get(&(name, policy))?.iter();
        let samples = samples.filter(|(labels, _)| labels.iter().all(|(name, it)| test(name, it)));
        samples.map(|it| it.1).reduce(|a, b| a + b)
    }
}

fn count_cell(count: Option<f64>, is_failure: bool) -> Html {
    html! {
        @match count {
            Some(count) => td.number.failed[is_failure && count > 0.0] { (count) },
            None => td.number.muted { "–" },
        }
    }
}

/// A policy has a row for each limit, and one for its pool.
pub(super) fn policies(settings: &Value, processes: &[ProcessReport]) -> Html {
    let metrics = Metrics::of(processes);
    let rows = html! {
        @for policy in Rule::all(settings, POLICIES) {
            @let (name, limits) = (policy.with_hosts(&policy.name()), list(policy.settings, "/limits"));
            @for limit in limits.iter().map(Limit::of) {
                @let count = |result: &str| metrics.sum("limit_requests_total", &name, |label, it| match label {
                    "limit" => limit.has_name(it),
                    "result" => it == result,
                    _ => true,
                });
                tr {
                    td { code { (hide(&name)) } }
                    td { (limit_title(&limit)) }
                    (count_cell(count("allowed"), false)) (count_cell(count("refused"), true)) (count_cell(None, false))
                }
            }
            @let refused = metrics.sum("refused_total", &name, |label, it| label != "reason" || it != "RATE_LIMITED");
            @let has_pool = ["pool", "guarded"].contains(&&*text(&policy.settings["serve"]));
            @if has_pool || limits.is_empty() || refused.is_some() {
                tr {
                    td { code { (hide(&name)) } }
                    td {
                        (if has_pool { t("pool", "工作池") } else if refused.is_some() { t("overload", "过载") } else { t("no limit", "不限流") })
                        @for key in ["workers", "queue", "critical", "respond-async"] {
                            @if let Some(value) = policy.settings.get(key) { " " span.muted { (key) " " code { (hide(&text(value))) } } }
                        }
                    }
                    (count_cell(None, false)) (count_cell(refused, true))
                    (count_cell(metrics.sum("queue_length", &name, |_, _| true), false))
                }
            }
        }
    };

    let titles = [
        t("Requests", "请求"),
        t("Limit", "限制"),
        t("#Allowed", "#已放行"),
        t("#Refused", "#已拒绝"),
        t("#Waiting", "#排队中"),
    ];

    let sheds = settings
        .pointer("/gateway/policies/load-shedding")
        .map(text);
    html! {
        (table(&titles, &rows))
        @if !is_empty(&rows) {
            p.muted { (t("Totals of all running gateways since they started.", "所有运行中网关自启动以来的合计。")) }
        }
        @if sheds.is_some_and(|it| catena_text::boolean(&it).unwrap_or(false)) {
            p { (badge(Tone::Plain, t("load shedding is on", "已开启过载保护"))) }
        }
    }
}

fn limit_title(limit: &Limit) -> Html {
    html! {
        b { (hide(&limit.rate)) } " "
        @match &*limit.by {
            "address" => (t("for each address", "每个地址")),
            "user" => (t("for each user", "每个用户")),
            "route" => (t("for all requests together", "所有请求合计")),
            header => { (t("for each value of ", "按请求头 ")) code { (hide(header)) } }
        }
        @if !limit.scopes.is_empty() { (t(", with the scope ", "，权限范围 ")) code { (hide(&limit.scopes)) } }
        ", " (if limit.is_shared { t("all gateways together", "所有网关合计") } else { t("each gateway", "每个网关") })
    }
}
