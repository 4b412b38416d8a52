//! [`Console`]: an HTTP client of the console.

use anyhow::{Context, Result, ensure};
use framework::{HttpResponse, http_request_with};
use serde_json::Value;

use crate::{fixture::Chain, poll};

#[derive(Clone)]
pub(super) struct Console {
    pub(super) address: String,
    headers: Vec<(&'static str, String)>,
}

impl Console {
    /// Waits until the console of a process answers.
    pub(super) async fn of(chain: &Chain, process: &str) -> Result<Self> {
        Self::at(chain.address(process, "console")).await
    }

    pub(super) async fn at(address: &str) -> Result<Self> {
        let console = Self {
            address: address.to_owned(),
            headers: Vec::new(),
        };
        console.wait_for("console.css", ":root").await?;
        Ok(console)
    }

    /// A client that sends a further header.
    pub(super) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(other, _)| *other != name);
        client.headers.push((name, value.to_owned()));
        client
    }

    async fn send(&self, method: &str, page: &str, body: String) -> Result<HttpResponse> {
        let headers = Vec::from_iter(self.headers.iter().map(|(name, value)| (*name, &**value)));
        let path = format!("/console/{page}");
        http_request_with(&self.address, method, &path, &headers, &body).await
    }

    pub(super) async fn get(&self, page: &str) -> Result<HttpResponse> {
        self.send("GET", page, String::new()).await
    }

    /// Repeats the request while a part is too slow.
    pub(super) async fn post(&self, page: &str, fields: &Value) -> Result<HttpResponse> {
        let mut last = String::new();
        let response = poll(page, async || {
            let response = self.post_once(page, fields).await.ok()?;
            last.clone_from(&response.body);
            (response.status != 503).then_some(response)
        });
        response.await.context(last)
    }

    pub(super) async fn post_once(&self, page: &str, fields: &Value) -> Result<HttpResponse> {
        self.send("POST", page, fields.to_string()).await
    }

    /// Reads a page until it contains a text.
    pub(super) async fn wait_for(&self, page: &str, text: &str) -> Result<String> {
        let (what, mut last) = (format!("{page} shows {text}"), String::new());
        let found = poll(&what, async || {
            last = self.get(page).await.ok()?.body;
            last.contains(text).then(|| last.clone())
        });
        found.await.context(last)
    }

    /// The preview of a change, and the fields that apply it.
    pub(super) async fn preview(&self, mut fields: Value) -> Result<(String, Value)> {
        let preview = self.post("preview", &fields).await?;
        ensure!(preview.status == 200, "{fields}: {}", preview.body);
        fields["seen"] = between(&preview.body, "data-seen=\"", "\"")?.into();
        Ok((preview.body, fields))
    }

    pub(super) async fn change(&self, fields: Value) -> Result<String> {
        let result = self.post("apply", &self.preview(fields).await?.1).await?;
        ensure!(result.status == 200, "{}", result.body);
        Ok(result.body)
    }

    /// The error of a preview that must fail with this status.
    pub(super) async fn refusal(&self, fields: &Value, status: u16) -> Result<String> {
        let response = self.post("preview", fields).await?;
        ensure!(
            response.status == status,
            "{fields}: {} {}",
            response.status,
            response.body
        );
        Ok(response.body)
    }

    /// The fields that publish a text as the document `main.yaml` of an application.
    pub(super) async fn edit(&self, app: &str, content: &str) -> Result<Value> {
        let start = "name=\"base\" value=\"";
        let page = self
            .wait_for(&format!("document?app={app}&name=main.yaml"), start)
            .await?;
        let base = between(&page, start, "\"")?;
        Ok(
            serde_json::json!({"action": "publish", "app": app, "name": "main.yaml", "base": base, "content": content}),
        )
    }
}

pub(super) fn between<'a>(text: &'a str, start: &str, end: &str) -> Result<&'a str> {
    let found = text
        .split_once(start)
        .and_then(|(_, rest)| rest.split_once(end));
    Ok(found.with_context(|| format!("no {start} in {text}"))?.0)
}

/// Adds fields to those of a change.
pub(super) fn with_fields(mut fields: Value, more: &[(&str, &str)]) -> Value {
    for (name, text) in more {
        fields[*name] = (*text).into();
    }
    fields
}
