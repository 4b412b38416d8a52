//! The form that explains one request.

use catena_gateway::routing::survey::{Explanation, Outcome, Survey, describe_request};
use catena_middleware::Result;
use maud::{Html, html};

use super::list::state;
use crate::{
    errors::invalid,
    language::t,
    params::Params,
    secrets::hide,
    timeouts::part,
    view::{Tone, badge, field, problem, table},
};

pub(super) async fn card(params: &Params, survey: &Result<Survey>) -> Html {
    let explanation = match survey {
        _ if params.text("url").is_empty() => None,
        Ok(survey) => Some(part(explain(params, survey)).await),
        Err(error) => Some(Err(error.clone())),
    };

    let input = |label, name, example| field(label, name, &params.text(name), example);
    html! {
        section.card #explain {
            h2 { (t("Explain a request", "解释一个请求")) }
            form.row {
                (input(t("URL or path to explain", "要解释的 URL 或路径"), "url", "https://shop.example.com/admin/"))
                (input(t("Its method", "请求方法"), "method", "GET"))
                (input(t("Client's address (optional)", "客户端地址（可选）"), "client", "203.0.113.5"))
                (input(t("One header (optional)", "一个请求头（可选）"), "header", "x-canary: 1"))
                button.primary { (t("Explain", "解释")) }
            }
            @if let Some(explanation) = &explanation { (explanation.as_ref().map_or_else(problem, show)) }
        }
    }
}

async fn explain(params: &Params, survey: &Survey) -> Result<Explanation> {
    let given = |name| Some(params.text(name)).filter(|text| !text.is_empty());
    let client = given("client").map(|text| text.parse()).transpose();
    let client = client.map_err(|_| {
        invalid(t(
            "expected an IP address, such as 203.0.113.5",
            "请填写 IP 地址，例如 203.0.113.5",
        ))
    })?;
    let (method, header) = (given("method"), given("header"));

    let method = method.as_deref().unwrap_or("GET");
    let request = describe_request(
        method,
        &params.text("url"),
        None,
        header.as_deref().as_slice(),
        client,
    );
    Ok(survey.explain(request.map_err(invalid)?).await)
}

fn show(explanation: &Explanation) -> Html {
    let tone = match explanation.outcome {
        Outcome::Served(_) => Tone::Good,
        Outcome::Refused { .. } | Outcome::Fails(_) => Tone::Bad,
    };
    let lines = |text: &str| html! { @for line in text.lines() { div { (hide(line.trim())) } } };

    let rows = html! {
        tr {
            td { "route" }
            td {
                @match &explanation.route {
                    Some(route) => {
                        @for row in &route.rows {
                            div { code { (hide(&format!("{} {} {}", row.methods, row.host, row.path))) } " → " (hide(&row.target)) }
                        }
                        (state(Some(&route.summary.state), false))
                    }
                    None => (t("None.", "无。")),
                }
            }
        }
        @for finding in &explanation.findings { tr { td { (finding.step) } td { (hide(&finding.text)) } } }
        @if let Some(token) = &explanation.token { tr { td { "token" } td { (lines(&token.to_string())) } } }
    };
    html! {
        p #outcome { (badge(tone, t("Result", "结果"))) " " (hide(&explanation.outcome.to_string())) }
        (table(&[t("Step", "步骤"), t("What applies", "适用的规则")], &rows))
        p.muted {
            (t("The console cannot know: ", "控制台无法得知："))
            @for unknown in &explanation.unknowns { (hide(unknown)) "; " }
            (t("whether the gateways have other flags than the console, such as --auth.", "网关的参数（例如 --auth）是否与控制台不同。"))
        }
    }
}
