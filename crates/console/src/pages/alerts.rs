//! Incidents with their likely causes, objectives and silences.

use catena_collector::alerts::{
    Alert, AlertKind, Cause, CauseKind, Evidence, Incident, ObjectiveStatus, Severity, Signal,
    Silence,
};
use catena_middleware::Result;
use maud::{Html, html};

use crate::{
    console::Console,
    language::t,
    params::{link, link_to},
    secrets::hide,
    timeouts::part,
    user::User,
    view::{
        Page, Tone, action, badge, bytes, field, hidden, millis, omitted, percent, problem, rate,
        seconds, table, time, time_range, try_card,
    },
};

const INCIDENTS_MAX: usize = 30;
const OBJECTIVES_MAX: usize = 100;

/// The checks whose texts are about machines and queues. Any other check may quote a document.
const CHECKS_WITHOUT_VALUES: [AlertKind; 9] = [
    AlertKind::Quorum,
    AlertKind::Member,
    AlertKind::StoreQuota,
    AlertKind::Disk,
    AlertKind::Certificate,
    AlertKind::Backup,
    AlertKind::QueueBudget,
    AlertKind::Outbox,
    AlertKind::Lag,
];

/// The links of an alert show this much time before it, for its cause, and after it.
const MARGIN_MS: i64 = 30 * 60_000;

pub(super) async fn page(console: &Console, user: &User) -> Result<Page> {
    let collector = &console.collector;
    let (mut incidents, objectives, silences) = tokio::join!(
        part(collector.incidents()),
        part(collector.objectives()),
        part(collector.silences())
    );

    if let Ok(all) = &mut incidents {
        all.sort_by_key(|incident| !is_firing(incident));
    }

    let content = html! {
        div {
            @match &incidents {
                Ok(all) => {
                    @if !all.iter().any(is_firing) { p.done { (t("No incident is open.", "没有未解决的事件。")) } }
                    @for one in all.iter().take(INCIDENTS_MAX) { (incident(one, user)) }
                    (omitted(all.len(), INCIDENTS_MAX))
                }
                Err(error) => (problem(error)),
            }
        }
        div.columns {
            (try_card(t("Objectives", "服务目标"), &objectives, |all| objectives_table(all)))
            (try_card(t("Silences", "静默"), &silences, |all| html! { (silences_table(all, user)) (silence_form(user, None)) }))
        }
    };
    Ok(Page::new(t("Alerts", "告警"), content))
}

/// An incident stays open for a while after its last alert has ended, so that a relapse joins it.
pub(super) fn is_firing(incident: &Incident) -> bool {
    incident
        .alerts
        .iter()
        .any(|alert| alert.resolved_ms.is_none())
}

/// One line for an open incident: its most serious alert, and its likely cause.
pub(super) fn banner(incident: &Incident) -> Html {
    let firing = Vec::from_iter(incident.alerts.iter().filter(|it| it.resolved_ms.is_none()));
    let is_of_store = |alert: &Alert| matches!(alert.kind, AlertKind::Quorum | AlertKind::Member);
    let worst = firing
        .iter()
        .rev()
        .max_by_key(|alert| (is_of_store(alert), alert.severity()));
    let details = format!("alerts#incident-{}", incident.id);

    html! {
        p.problem {
            @if incident.is_silenced() { (badge(Tone::Plain, t("silenced", "已静默"))) " " }
            a href=(details) { (worst.map_or_else(|| subject(Some(incident.id), None), |alert| headline(alert))) }
            @if firing.len() > 1 { (t(" · further alerts: ", " · 更多告警：")) (firing.len() - 1) }
            @if let Some(cause) = incident.causes.first() {
                (t(" · likely cause: ", " · 可能的原因："))
                a href=(page_of(cause).unwrap_or(details)) { (cause.name) }
            }
        }
    }
}

/// The page about a cause, if there is one.
fn page_of(cause: &Cause) -> Option<String> {
    use CauseKind::{Configuration, Consumer, Deployment, Instance, Service};

    match cause.kind {
        Service | Instance | Consumer | Deployment => Some(link_to("service", "name", &cause.name)),
        Configuration => Some("changes".to_owned()),
        _ => None,
    }
}

fn incident(incident: &Incident, user: &User) -> Html {
    html! {
        section.card id={ "incident-" (incident.id) } {
            div.row {
                h2 { (subject(Some(incident.id), None)) }
                @if incident.resolved_ms.is_some() { (badge(Tone::Good, t("resolved", "已恢复"))) }
                @else if !is_firing(incident) { (badge(Tone::Good, t("all alerts have ended", "告警均已结束"))) }
                @else if incident.is_silenced() { (badge(Tone::Plain, t("silenced", "已静默"))) }
                @else { (badge(Tone::Bad, t("open", "未解决"))) }
                span.muted { (time(incident.opened_ms)) @if let Some(end) = incident.resolved_ms { " – " (time(end)) } }
            }
            div.columns {
                div {
                    @for alert in &incident.alerts { (alert_row(alert, user)) }
                    @if is_firing(incident) { (silence_form(user, Some(incident.id))) }
                }
                div {
                    h3 { (t("Likely causes", "可能的原因")) }
                    ol { @for one in &incident.causes { (cause(one)) } }
                }
            }
        }
    }
}

fn alert_row(alert: &Alert, user: &User) -> Html {
    html! {
        p.row.ended[alert.resolved_ms.is_some()] {
            (sparkline(&alert.series))
            span.grow {
                @match alert.resolved_ms {
                    Some(end) => span.badge.good { (t("ended ", "结束于 ")) (time(end)) },
                    None => (severity(alert.severity())),
                }
                " " strong { (headline(alert)) } (chart_link(alert)) (traces_link(alert))
                br;
                span.muted { @if alert.resolved_ms.is_some() { (t("Then: ", "当时：")) } (signal(alert, user)) }
            }
        }
    }
}

/// The fields `since` and `until` for the time around an alert.
fn time_around(alert: &Alert) -> [String; 2] {
    let until_ms = alert.resolved_ms.map(|it| it + MARGIN_MS);
    let until_ms = until_ms.filter(|it| *it < catena_util::now_ms());
    let text = |ms: i64| time_range::text(ms / 1000 * 1000);
    [
        text(alert.started_ms - MARGIN_MS),
        until_ms.map(text).unwrap_or_default(),
    ]
}

fn chart_link(alert: &Alert) -> Html {
    let route = match alert.kind {
        AlertKind::Errors | AlertKind::Latency | AlertKind::LatencyForecast => &*alert.route,
        AlertKind::Service | AlertKind::Lag | AlertKind::Outbox => "",
        _ => return Html::default(),
    };

    let [since, until] = time_around(alert);
    let fields = [
        ("service", &*alert.service),
        ("route", route),
        ("since", &since),
        ("until", &until),
    ];
    let chart = link(
        "charts",
        &fields.map(|(name, value)| (name, value.as_bytes())),
    );
    html! { " · " a href=(chart) { (t("Chart", "图表")) } }
}

fn traces_link(alert: &Alert) -> Html {
    let order = match alert.kind {
        AlertKind::Errors => ("status", "error"),
        AlertKind::Latency | AlertKind::LatencyForecast => ("sort", "slowest"),
        _ => return Html::default(),
    };

    let [since, until] = time_around(alert);
    let fields = [
        ("service", &*alert.service),
        order,
        ("since", &since),
        ("until", &until),
    ];
    let traces = link(
        "traces",
        &fields.map(|(name, value)| (name, value.as_bytes())),
    );
    html! { " · " a href=(traces) { (t("Traces", "链路")) } }
}

fn kind_name(kind: AlertKind) -> &'static str {
    let (english, chinese) = kind.titles();
    t(english, chinese)
}

pub(crate) fn severity(severity: Severity) -> Html {
    match severity {
        Severity::Warning => badge(Tone::Warning, t("warning", "警告")),
        Severity::Error => badge(Tone::Bad, t("error", "错误")),
        Severity::Critical => badge(Tone::Bad, t("critical", "严重")),
    }
}

pub(crate) fn headline(alert: &Alert) -> String {
    let place = format!("{} {}", alert.service, alert.route);
    format!("{}: {}", place.trim_end(), kind_name(alert.kind))
}

/// What a silence covers.
pub(crate) fn subject(incident: Option<u64>, service: Option<&str>) -> String {
    match (incident, service) {
        (Some(id), _) => format!("{} {id}", t("Incident", "事件")),
        (None, Some(service)) => service.to_owned(),
        (None, None) => t("all alerts", "全部告警").to_owned(),
    }
}

fn level(kind: AlertKind, value: f64, limit: f64) -> String {
    let format: fn(f64) -> String = match kind {
        AlertKind::Certificate if value >= limit => {
            return t("it has expired", "已过期").to_owned();
        }
        AlertKind::Certificate => return t("it expires", "即将过期").to_owned(),
        AlertKind::StoreQuota | AlertKind::Disk | AlertKind::QueueBudget => bytes,
        AlertKind::Latency | AlertKind::LatencyForecast => millis,
        AlertKind::Lag => seconds,
        _ => |value| format!("{value:.0}"),
    };
    format!("{} / {}", format(value), format(limit))
}

/// The detail or the advice of the check with this name.
pub(super) fn check_text<'a>(name: &str, text: &'a str, user: &User) -> &'a str {
    if CHECKS_WITHOUT_VALUES.iter().any(|kind| kind.name() == name) {
        text
    } else {
        user.quote(text)
    }
}

fn signal(alert: &Alert, user: &User) -> Html {
    let name = alert.kind.name();
    html! {
        @match alert.signal {
            Signal::Burn { rate, threshold, window_seconds, bad_ratio } => {
                (percent(bad_ratio)) (t(" miss the objective; burn rate ", " 未达目标；消耗速率 "))
                (format!("{rate:.1} ≥ {threshold:.1} ({})", seconds(window_seconds)))
            }
            Signal::Forecast { value, limit, seconds_left } => {
                (level(alert.kind, value, limit)) (t("; time left: ", "；剩余时间：")) (seconds(seconds_left))
            }
            Signal::Check => (check_text(name, &alert.detail, user)),
        }
        @if !alert.shared_with.is_empty() { br; (t("Also used by: ", "共用的服务：")) (alert.shared_with.join(", ")) }
        @if alert.resolved_ms.is_none() && !alert.advice.is_empty() { br; (check_text(name, &alert.advice, user)) }
    }
}

fn sparkline(values: &[f64]) -> Html {
    let highest = values.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
    let step = 120.0 / (values.len().max(2) - 1) as f64;
    let points = values.iter().enumerate().map(|(at, value)| {
        format!(
            "{:.1},{:.1} ",
            at as f64 * step,
            30.0 - 28.0 * value / highest
        )
    });
    html! { svg.sparkline width="120" height="32" aria-hidden="true" { polyline points=(String::from_iter(points)) {} } }
}

fn cause(cause: &Cause) -> Html {
    let kind = match cause.kind {
        CauseKind::Service => t("service", "服务"),
        CauseKind::Instance => t("instance", "实例"),
        CauseKind::Consumer => t("consumer", "消费者"),
        CauseKind::Deployment => t("deployment", "部署"),
        CauseKind::Database => t("database", "数据库"),
        CauseKind::Cache => t("cache", "缓存"),
        CauseKind::Queue => t("queue", "队列"),
        CauseKind::External => t("external server", "外部服务"),
        CauseKind::Store => t("store", "存储"),
        CauseKind::Configuration => t("configuration", "配置"),
    };

    html! {
        li {
            strong { @if let Some(page) = page_of(cause) { a href=(page) { (cause.name) } } @else { (cause.name) } }
            " " (cause.instance.as_deref().unwrap_or_default()) " " (badge(Tone::Plain, kind)) " " (t("share of the blame: ", "归因占比：")) (percent(cause.score))
            @for one in &cause.evidence { div.muted { (evidence(one)) } }
        }
    }
}

fn evidence(evidence: &Evidence) -> Html {
    let rise = |title, format: fn(f64) -> String, normal: &f64, recent: &f64| html! { (title) ": " (format(*normal)) " → " (format(*recent)) };
    match evidence {
        Evidence::Latency {
            normal_ms,
            recent_ms,
        } => rise(t("Latency", "延迟"), millis, normal_ms, recent_ms),
        Evidence::Errors { normal, recent } => rise(t("Errors", "错误率"), percent, normal, recent),
        Evidence::Rate { normal, recent } => rise(t("Rate", "速率"), rate, normal, recent),
        Evidence::Saturation { normal, recent } => rise("CPU", percent, normal, recent),
        Evidence::Silent { since_ms } => {
            html! { (t("Last report: ", "最后上报：")) (time(*since_ms)) }
        }
        Evidence::Backlog { messages } => {
            html! { (t("Waiting messages: ", "积压的消息：")) (messages.round()) }
        }
        Evidence::Limit { kind, value, limit } => {
            html! { (kind_name(*kind)) ": " (level(*kind, *value, *limit)) }
        }
        Evidence::Deployed { at_ms, version } => {
            html! { (t("Started: ", "启动：")) (time(*at_ms)) " " (version) }
        }
        Evidence::Configured { at_ms, document } => {
            html! { (t("Changed: ", "变更：")) (document) " " (time(*at_ms)) }
        }
    }
}

/// The objectives that burn fastest come first.
fn objectives_table(objectives: &[ObjectiveStatus]) -> Html {
    let mut sorted = Vec::from_iter(objectives);
    sorted.sort_by(|a, b| b.burn_rate_long.total_cmp(&a.burn_rate_long));

    let rows = html! {
        @for objective in sorted.iter().take(OBJECTIVES_MAX) {
            tr {
                td { (objective.service) " " (objective.route) }
                td {
                    ((objective.target * 1e6).round() / 1e4) " % "
                    @if let Some(limit) = objective.latency_ms { "≤ " (millis(limit)) } @else { (t("succeed", "成功")) }
                }
                @for burn in [objective.burn_rate_short, objective.burn_rate_long] {
                    @if burn > 1.0 { td.number.failed { a href=(traces_of(objective)) { (format!("{burn:.1}")) } } }
                    @else { td.number { (format!("{burn:.1}")) } }
                }
            }
        }
    };

    let titles = [
        t("Service", "服务"),
        t("Objective", "目标"),
        t("#Burn rate, 5 min", "#消耗速率（5 分钟）"),
        t("#1 h", "#1 小时"),
    ];
    html! { (table(&titles, &rows)) (omitted(sorted.len(), OBJECTIVES_MAX)) }
}

/// The link to the traces that miss an objective.
fn traces_of(objective: &ObjectiveStatus) -> String {
    let missing = match objective.latency_ms {
        Some(limit) => ("min", format!("{limit}ms")),
        None => ("status", "error".to_owned()),
    };
    link(
        "traces",
        &[
            ("service", objective.service.as_bytes()),
            (missing.0, missing.1.as_bytes()),
        ],
    )
}

pub(super) fn silences_table(silences: &[Silence], user: &User) -> Html {
    let rows = html! {
        @for silence in silences {
            tr id={ "silence " (silence.id) } {
                td {
                    (subject(silence.incident, silence.service.as_deref())) " " (silence.kind.map(kind_name).unwrap_or_default())
                    @if let Some(highest) = silence.severity { " ≤ " (severity(highest)) }
                }
                td { (silence.author) div.muted { (hide(&silence.comment)) } }
                td { (time(silence.ends_ms)) }
                td { (action(user, &["unsilence"], &[("id", &silence.id.to_string())])) }
            }
        }
    };

    table(
        &[
            t("Covers", "范围"),
            t("Author", "操作人"),
            t("Ends", "结束时间"),
            t("Actions", "操作"),
        ],
        &rows,
    )
}

fn silence_form(user: &User, incident: Option<u64>) -> Html {
    html! {
        @if user.may_change {
            form.row method="post" action="preview" {
                @if let Some(id) = incident { (hidden(&[("incident", &id.to_string())])) }
                @else { (field(t("Service", "服务"), "service", "", t("all", "全部"))) }
                (field(t("Duration", "时长"), "duration", "1h", ""))
                (field(t("Comment", "说明"), "comment", "", ""))
                button name="action" value="silence" { (t("Silence", "静默")) }
            }
        }
    }
}
