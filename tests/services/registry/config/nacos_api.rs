//! The HTTP API of Nacos, request by request.

use std::time::Duration;

use anyhow::{Result, ensure};
use axum::{
    Router,
    body::Body,
    http::{HeaderMap, Request},
};
use catena_config::{ConfigCenter, DocumentName};
use catena_middleware::chain::ChainService;
use http_body_util::BodyExt;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tower::ServiceExt;

use super::nacos::routes;
use crate::fixture::{Case, Fixture, STEP_TIMEOUT, case};

pub(crate) const CASES: &[Case] = &[
    case!(responses_match_the_nacos_api),
    case!(publications_obey_their_conditions),
    case!(beta_and_tagged_publications_reach_only_their_clients),
    case!(documents_have_the_names_of_nacos),
];

/// The API, called without a socket.
struct Api {
    routes: ChainService<Router>,
    _closing: DropGuard,
}

/// A response: status, body and headers.
type Answer = (u16, String, HeaderMap);

impl Api {
    fn new(fixture: &Fixture) -> Result<Self> {
        let closing = CancellationToken::new();
        Ok(Self {
            routes: routes(fixture, &closing)?,
            _closing: closing.drop_guard(),
        })
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        form: &str,
    ) -> Result<Answer> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("/nacos{path}"))
            .header("host", "127.0.0.1:8080");
        let given = headers.iter().any(|(name, _)| *name == "content-type");
        if !form.is_empty() && !given {
            request = request.header("content-type", "application/x-www-form-urlencoded");
        }

        for (name, value) in headers {
            request = request.header(*name, *value);
        }

        let body = Body::from(form.to_owned());
        let answer = self.routes.clone().oneshot(request.body(body)?);
        let answer = timeout(STEP_TIMEOUT, answer).await??;
        let (status, headers) = (answer.status().as_u16(), answer.headers().clone());
        let bytes = answer.into_body().collect().await?.to_bytes();
        Ok((status, String::from_utf8(bytes.to_vec())?, headers))
    }

    /// Reads `a.toml`; a missing document is an empty text.
    async fn read(&self, headers: &[(&str, &str)]) -> Result<String> {
        let (status, text, _) = self.send("GET", DOC, headers, "").await?;
        ensure!(matches!(status, 200 | 404), "{status} {text}");
        Ok(if status == 200 { text } else { String::new() })
    }

    /// Publishes `a.toml`, and returns the status.
    async fn publish(&self, headers: &[(&str, &str)], form: &str) -> Result<u16> {
        Ok(self.send("POST", DOC, headers, form).await?.0)
    }
}

/// The document of the following cases.
const DOC: &str = "/v1/cs/configs?dataId=a.toml&group=shop";

async fn responses_match_the_nacos_api(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let send = async |method: &str, path: &str, headers: &[(&str, &str)], form: &str| {
        api.send(method, path, headers, form).await
    };
    let v2 = "/v2/cs/config?dataId=a.toml&group=shop&namespaceId=public";
    let (status, text, _) = send("GET", DOC, &[], "").await?;
    ensure!((status, text.as_str()) == (404, "config data not exist"));
    let (status, text, _) = send("GET", v2, &[], "").await?;
    ensure!(status == 404 && text.contains("20004"), "{text}");
    // Parameters in the form body, as some clients send them.
    let form = "dataId=a.toml&group=shop&tenant=public&type=toml&content=a+%3D+1";
    let (status, text, _) = send("POST", "/v1/cs/configs", &[], form).await?;
    ensure!((status, text.as_str()) == (200, "true"), "{text}");
    let (status, text, headers) = send("GET", DOC, &[], "").await?;
    ensure!((status, text.as_str()) == (200, "a = 1"));
    // The expected value is the output of md5sum.
    let md5 = "fd352b68bf83391284e044021cab0339";
    ensure!(headers["content-md5"] == md5, "{headers:?}");
    ensure!(headers["config-type"] == "toml", "{headers:?}");
    let modified = headers["last-modified"].to_str()?;
    ensure!(modified.ends_with(" GMT"), "{modified}");
    let (_, text, headers) = send("GET", v2, &[], "").await?;
    ensure!(headers["content-md5"] == md5, "{headers:?}");
    ensure!(
        text == r#"{"code":0,"data":"a = 1","message":"success"}"#,
        "{text}"
    );

    let listen = |md5: &str| format!("Listening-Configs=a.toml%02shop%02{md5}%01");
    let path = "/v1/cs/configs/listener";
    let at_once = [("long-pulling-timeout-no-hangup", "true")];
    let (_, text, _) = send("POST", path, &at_once, &listen(md5)).await?;
    ensure!(text.is_empty(), "expected no change, got {text}");
    let long = [("long-pulling-timeout", "30000")];
    for form in [listen("other"), listen("other").replace('%', "%25")] {
        let (_, text, _) = send("POST", path, &long, &form).await?;
        ensure!(text == "a.toml%02shop%01", "{text}");
    }
    // A name that no document can have does not end the poll for the others.
    let form = listen("other").replacen('=', "=my+app.yaml%02shop%02%01", 1);
    let (_, text, _) = send("POST", path, &long, &form).await?;
    ensure!(text == "a.toml%02shop%01", "{text}");
    let form = listen(md5);
    let waiting = send("POST", path, &long, &form);
    let publishing = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        send("POST", &format!("{v2}&content=a%20%3D%202"), &[], "").await
    };
    let (changed, published) = tokio::join!(waiting, publishing);
    ensure!(published?.1.contains("\"data\":true"));
    ensure!(changed?.1 == "a.toml%02shop%01");
    let (status, _, _) = send("POST", path, &long, "Listening-Configs=a.toml%01").await?;
    ensure!(status == 400);

    // Requests from web pages, with another content type, or with an invalid name are refused.
    for header in ["origin", "referer", "sec-fetch-site"] {
        let headers = [(header, "http://127.0.0.1:8080")];
        let (status, text, _) = send("POST", DOC, &headers, "content=b").await?;
        ensure!(status == 403, "{header}: {text}");
    }
    let json = [("content-type", "application/json")];
    let (status, _, _) = send("POST", DOC, &json, "content=b").await?;
    ensure!(status == 415);
    let (status, text, _) = send("GET", "/v1/cs/configs?dataId=a&group=a/b", &[], "").await?;
    ensure!(status == 400 && text.contains("BAD_NAME"), "{text}");
    let (status, _, _) = send("DELETE", DOC, &[], "").await?;
    ensure!(status == 200);
    ensure!(send("GET", v2, &[], "").await?.0 == 404);
    Ok(())
}

async fn publications_obey_their_conditions(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let md5 = "fd352b68bf83391284e044021cab0339";
    let guarded = [("casMd5", md5)];
    // A missing document meets every condition.
    ensure!(api.publish(&guarded, "content=a+%3D+1").await? == 200);
    let old = [("casMd5", "a132b68bf83391284e044021cab0339f")];
    ensure!(api.publish(&old, "content=a+%3D+2").await? == 412);
    // What is not supported is refused, and changes nothing.
    for (headers, parameter) in [
        (&guarded[..], "casMd5=other"),
        (&guarded, "tag=canary"),
        (&[("betaIps", "192.0.2.7")], "tag=canary"),
        (&[("betaIps", "somebody")], ""),
        (&[], "encryptedDataKey=abc"),
        (&[], "beta=true"),
    ] {
        let form = format!("content=a+%3D+2&{parameter}");
        let status = api.publish(headers, &form).await?;
        ensure!(status == 400, "{headers:?} {parameter}");
        let (status, _, _) = api.send("DELETE", DOC, headers, parameter).await?;
        let is_deletion_of_beta = parameter == "beta=true";
        ensure!(
            is_deletion_of_beta || status == 400,
            "{headers:?} {parameter}"
        );
    }
    for (flag, expected) in [("True", 200), ("perhaps", 400)] {
        let (status, _, _) = api
            .send("DELETE", DOC, &[], &format!("beta={flag}"))
            .await?;
        ensure!(status == expected, "{flag}: {status}");
    }
    ensure!(api.read(&[]).await? == "a = 1");
    // As a parameter, and in upper case.
    let form = format!("content=a+%3D+2&casMd5={}", md5.to_uppercase());
    ensure!(api.publish(&[], &form).await? == 200);
    ensure!(api.read(&[]).await? == "a = 2");

    // Of several publications with the same condition, one succeeds.
    let md5 = [("casMd5", "6f0e0a677391beea5dd7a4da2bf8bdbd")];
    let publish = async |n: u8| api.publish(&md5, &format!("content=a+%3D+{n}")).await;
    let statuses = tokio::try_join!(publish(3), publish(4), publish(5), publish(6))?;
    let mut statuses = <[u16; 4]>::from(statuses);
    statuses.sort_unstable();
    ensure!(statuses == [200, 412, 412, 412], "{statuses:?}");
    Ok(())
}

async fn beta_and_tagged_publications_reach_only_their_clients(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let (beta, tagged) = (
        [("betaIps", "192.0.2.7, ::1")],
        "content=a+%3D+3&tag=Canary",
    );
    for (headers, form) in [(&beta[..], "content=a+%3D+2"), (&[], tagged)] {
        let (status, text, _) = api.send("POST", DOC, headers, form).await?;
        ensure!(status == 412 && text.contains("for all clients"), "{text}");
    }
    ensure!(api.publish(&[], "content=a+%3D+1").await? == 200);
    ensure!(api.publish(&beta, "content=a+%3D+2").await? == 200);
    ensure!(api.publish(&[], tagged).await? == 200);

    let by_address = [("x-forwarded-for", "192.0.2.7")];
    let by_tag = [("Vipserver-Tag", "Canary")];
    let read = async |path: &str, headers| api.send("GET", path, headers, "").await;
    let (_, text, headers) = read(DOC, &by_address).await?;
    ensure!((text.as_str(), &headers["isbeta"]) == ("a = 2", &"true".parse()?));
    let (_, text, headers) = read(DOC, &by_tag).await?;
    ensure!((text.as_str(), &headers["vipserver-tag"]) == ("a = 3", &"Canary".parse()?));
    let others: [&[_]; 4] = [
        &[],
        &[("vipserver-tag", "a/b")],
        &[("x-real-ip", "192.0.2.8")],
        &[("vipserver-tag", "canary")],
    ];
    for other in others {
        ensure!(api.read(other).await? == "a = 1", "{other:?}");
    }
    ensure!(read(&format!("{DOC}&tag=Canary"), &[]).await?.1 == "a = 3");
    ensure!(read(&format!("{DOC}&tag=other"), &[]).await?.0 == 404);

    // A client is told of a change of its own version only.
    let listener = "/v1/cs/configs/listener";
    let form = "Listening-Configs=a.toml%02shop%02fd352b68bf83391284e044021cab0339%01";
    let at_once = ("long-pulling-timeout-no-hangup", "true");
    let (_, text, _) = api.send("POST", listener, &[at_once], form).await?;
    ensure!(text.is_empty(), "{text}");
    let (_, text, _) = api
        .send("POST", listener, &[at_once, by_address[0]], form)
        .await?;
    ensure!(text == "a.toml%02shop%01", "{text}");

    // A deletion for some clients deletes nothing else.
    let (status, _, _) = api.send("DELETE", DOC, &[], "tag=Canary").await?;
    ensure!(status == 200);
    ensure!(api.read(&by_tag).await? == "a = 1");
    ensure!(api.read(&by_address).await? == "a = 2");
    let (status, text, _) = api.send("DELETE", DOC, &[], "beta=true").await?;
    ensure!(status == 200 && text.contains("stop beta ok"), "{text}");
    ensure!(api.read(&by_address).await? == "a = 1");
    Ok(())
}

async fn documents_have_the_names_of_nacos(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let center = ConfigCenter::new(fixture.kv.clone());

    // The group and the data id in Nacos, and the application in the configuration centre.
    let names = [
        ("SEATA_GROUP", "seataServer.properties", "SEATA_GROUP"),
        ("DEFAULT_GROUP", "com.example:order.yaml", "default_group"),
        ("order_Group", "app.yaml", "order_Group"),
        ("order_group", "app.yaml", "order_group"),
    ];
    for (group, doc, _) in names {
        let path = format!("/v1/cs/configs?group={group}&dataId={doc}");
        let form = format!("type=text&content={group}");
        let (status, text, _) = api.send("POST", &path, &[], &form).await?;
        ensure!((status, text.as_str()) == (200, "true"), "{path}: {text}");
    }

    for (group, doc, app) in names {
        let path = format!("/v1/cs/configs?group={group}&dataId={doc}");
        let (_, text, _) = api.send("GET", &path, &[], "").await?;
        ensure!(text == group, "{path}: {text}");
        let name = DocumentName::new(fixture.namespace(), app, doc)?;
        let current = center.get(&name).await?.revision;
        ensure!(current.content == group, "{name}: {current:?}");
    }

    // Version 0.1.0 stored the documents of both groups in the application `default_group`.
    let path = "/v1/cs/configs?group=default_group&dataId=com.example:order.yaml";
    let (_, text, _) = api.send("GET", path, &[], "").await?;
    ensure!(text == "DEFAULT_GROUP", "{text}");
    Ok(())
}
