//! The requests of the API page. They carry the user's own token, so the gateway's rules apply.

use std::time::{Duration, Instant};

use bytes::Bytes;
use catena_middleware::{Result, web_client::PartialBody};
use http::{HeaderName, HeaderValue, Request, Response, header, uri::PathAndQuery};
use maud::{Html, html};
use serde_json::Value;

use super::{Outcome, Plan};
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::{Params, link},
    secrets::{hide, hide_value},
    timeouts::within,
    user::User,
    view::{Tone, badge, bytes, millis, notice, shorten, values_notice},
};

const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The most characters of a body that are shown.
const SHOWN_CHARS_MAX: usize = 100_000;

/// Whether a request needs no preview. Headers and `_method` can override the method.
pub(super) fn only_reads(params: &Params) -> bool {
    let rest = (params.text("path") + &params.text("headers")).to_lowercase();
    let rest = percent_encoding::percent_decode_str(&rest)
        .decode_utf8_lossy()
        .to_lowercase();
    params.text("method") == "GET" && !rest.contains("_method") && !rest.contains("-method")
}

pub(super) fn plan<'a>(console: &'a Console, user: &'a User, params: &Params) -> Result<Plan<'a>> {
    let trace = format!("{:032x}", rand::random::<u128>() | 1);
    let request = build(user, params, &trace)?;
    let (method, url) = (request.method(), console.gateway.url()?);
    let (path, headers, body) = (request.uri(), params.text("headers"), params.text("body"));

    Ok(Plan {
        object: format!("{method} {}", path.path()),
        preview: html! { pre tabindex="0" { (hide(&format!("{method} {url}{path}\n{headers}\n\n{body}"))) } },
        state: String::new(),
        run: Box::pin(async move {
            let begun = Instant::now();
            let response = within(TIME_LIMIT, Box::pin(console.gateway.send(request))).await?;
            Ok(Outcome {
                summary: response.status().to_string(),
                details: Some(show(&response, user, begun.elapsed(), &trace)),
            })
        }),
    })
}

fn build(user: &User, params: &Params, trace: &str) -> Result<Request<Bytes>> {
    let (method, path) = (params.text("method"), params.text("path"));
    if !crate::pages::api::METHODS.contains(&&*method) {
        return Err(invalid(t("unknown method", "未知的方法")));
    }
    if path.contains('{') {
        return Err(invalid(t(
            "replace each {name} in the path with a value",
            "请把路径中的 {name} 替换为实际的值",
        )));
    }

    let path = path
        .parse::<PathAndQuery>()
        .ok()
        .filter(|_| path.starts_with('/'));
    let path =
        path.ok_or_else(|| invalid(t("expected a path such as /ping", "应为 /ping 这样的路径")))?;
    let mut request = Request::builder().method(&*method).uri(path);

    let body = params.text("body");
    if method != "GET" || !body.is_empty() {
        request = request.header(header::CONTENT_TYPE, "application/json");
    }
    if let Some(token) = &user.token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }

    let parent = format!("00-{trace}-{:016x}-01", rand::random::<u64>() | 1);
    let request = request
        .header("traceparent", parent)
        .header(header::ACCEPT_LANGUAGE, t("en", "zh"));
    let mut request = request.body(body.into()).map_err(invalid)?;
    for line in params
        .text("headers")
        .lines()
        .filter(|line| !line.trim().is_empty())
    {
        let (name, value) = parse_header(line)?;
        request.headers_mut().insert(name, value);
    }
    Ok(request)
}

fn parse_header(line: &str) -> Result<(HeaderName, HeaderValue)> {
    let parsed = line.split_once(':').and_then(|(name, value)| {
        Some((
            name.trim().parse::<HeaderName>().ok()?,
            value.trim().parse().ok()?,
        ))
    });
    let (name, value) = parsed.ok_or_else(|| {
        invalid(t(
            "write each header as NAME: VALUE",
            "请求头的格式为 NAME: VALUE",
        ))
    })?;

    let own = [
        "content-length",
        "transfer-encoding",
        "connection",
        "upgrade",
        "traceparent",
    ];

    match own.contains(&name.as_str()) {
        true => Err(invalid(format!(
            "{name}: {}",
            t("this header cannot be set", "不能设置此请求头")
        ))),
        false => Ok((name, value)),
    }
}

/// The gateway sees the console's address, which a route may admit. So a response counts as a value.
fn show(response: &Response<PartialBody>, user: &User, took: Duration, trace: &str) -> Html {
    let (status, body) = (response.status(), response.body());
    let text = match serde_json::from_slice::<Value>(&body.bytes) {
        Ok(json) => format!("{json:#}"),
        Err(_) => String::from_utf8_lossy(&body.bytes).into_owned(),
    };
    let tone = if status.as_u16() < 400 {
        Tone::Good
    } else {
        Tone::Bad
    };

    html! {
        div data-response {
            p.row {
                (badge(tone, &status.to_string()))
                span { (millis(took.as_secs_f64() * 1000.0)) }
                a.button href=(link("trace", &[("id", trace.as_bytes())])) { (t("Open the trace", "查看链路")) }
            }
            @if !body.is_complete { (notice(t("Only the start of the body was read.", "只读取了响应体的开头。"))) }
            @if user.sees_values {
                pre tabindex="0" { (shorten(&hide(&text), SHOWN_CHARS_MAX)) }
                details {
                    summary { (t("Headers", "响应头")) }
                    dl.facts {
                        @for (name, value) in response.headers() {
                            dt { (name) } dd { (hide_value(name.as_ref(), value.as_bytes())) }
                        }
                    }
                }
            } @else {
                p { (bytes(body.bytes.len() as f64)) }
                (values_notice())
            }
        }
    }
}
