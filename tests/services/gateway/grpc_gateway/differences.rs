//! Examples of the documented differences from grpc-gateway.

use std::collections::BTreeSet;

use serde_json::json;

use super::{
    gateways::{Gateways, Request},
    outcome,
};

const DOCUMENTATION: &str = include_str!("../../../../docs/reference/gateway-differences.md");

/// The name of a difference, a request that shows it, and the status and a part of Catena's response.
type Example = (&'static str, Request, u16, &'static str);

fn get(target: &str) -> Request {
    Request::new("GET", target)
}

fn post(body: &str) -> Request {
    Request::new("POST", "/v1/values").json(body)
}

fn patch(query: &str, body: &str) -> Request {
    Request::new("PATCH", format!("/v1/resources?{query}")).json(body)
}

#[rustfmt::skip]
fn examples() -> Vec<Example> {
    let metadata = |name, value| get("/v1/metadata").header(name, value);
    let upload = |method, target| Request::new(method, target).body("text/csv", "a,b");
    let any = r#"{"child":{"any":{"@type":"type.googleapis.com/echo.SmallMessage"}}}"#;
    vec![
        ("failed preconditions", Request::new("POST", "/v1/fail").json(r#"{"code":9}"#), 412, "PRECONDITION_FAILED"),
        ("streams", get("/v1/list?texts=a&texts=b"), 200, "\"name\":\"a\",\"tags\":[]}}\n{\"code\":200"),
        ("downloads", get("/v1/download?texts=a,&texts=b"), 200, "a,b"),
        ("uploads", upload("POST", "/v1/upload?data=eA"), 200, "content-type: text/csv"),
        ("uploads", upload("PUT", "/v1/upload/list"), 200, "a,b"),
        ("uploads", Request::new("POST", "/v1/upload").json("{ }"), 200, "{ }"),
        ("media types", Request::new("POST", "/v1/values").body("text/plain", "{}"), 415, "accept-post: application/json"),
        ("other sites", Request::new("POST", "/v1/values").header("origin", "http://other.example"), 403, "ORIGIN_NOT_ALLOWED"),
        ("other methods", Request::new("PUT", "/v1/values"), 405, "allow: GET, POST"),
        ("other methods", Request::new("HEAD", "/v1/values"), 200, "content-type: application/json"),
        ("encoded slashes", Request::new("DELETE", "/v1/values/a%2Fb"), 200, r#""text":"a/b""#),
        ("encoded slashes", get("/v1/files/a%2Fb/c"), 200, r#""text":"a%2Fb/c""#),
        ("numbers in paths", get("/v1/small/010"), 200, r#""id":"10""#),
        ("invalid JSON", post(r#"{"color":"BLUE"}"#), 400, r#""field":"color""#),
        ("invalid JSON", post("{} {}"), 400, "MALFORMED_JSON"),
        ("further spellings", get("/v1/values?texts[]=a"), 200, r#""texts":["a"]"#),
        ("further spellings", get("/v1/values?flag=yes"), 200, r#""flag":true"#),
        ("further spellings", get("/v1/values?int32Value=1e3"), 200, r#""int32Value":1000"#),
        ("further spellings", get("/v1/values?color=7"), 200, r#""color":7"#),
        ("further spellings", get("/v1/values?value=tea"), 200, r#""value":"tea""#),
        ("further spellings", get("/v1/values?data=YQ"), 200, r#""data":"YQ==""#),
        ("names in masks", patch("updateMask=addressLine1,labels.myKey", "{}"), 200, r#"["address_line_1","labels.myKey"]"#),
        ("names in masks", post(r#"{"mask":"address_line_1"}"#), 200, r#""mask":"address_line_1""#),
        ("filled masks", patch("", r#"{"flag":false,"unknown":1}"#), 200, r#""paths":["flag"]"#),
        ("filled masks", patch("", any), 200, r#""paths":["child.any"]"#),
        ("filled masks", patch("", r#"{"object":{}}"#), 200, r#""paths":["object"]"#),
        ("filled masks", patch("update_mask=", r#"{"flag":true}"#), 200, r#""paths":["flag"]"#),
        ("reserved metadata", metadata("grpc-metadata-x-user-id", "admin"), 200, "x-forwarded-host"),
        ("reserved metadata", metadata("x-forwarded-for", "192.0.2.1"), 200, r#""x-forwarded-for":["127.0.0.1"]"#),
        ("invalid metadata", metadata("grpc-metadata-name", "a\tb"), 400, r#""field":"grpc-metadata-name""#),
        ("binary metadata", metadata("grpc-metadata-header-id-bin", "YWJj"), 200, "grpc-metadata-header-id-bin: YWJj"),
        ("trailers", metadata("grpc-metadata-trailer-cost", "3"), 200, "grpc-trailer-trailer-cost: 3"),
    ]
}

#[tokio::test]
async fn examples_have_the_documented_outcome_only_in_catena() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    let mut failures = Vec::new();
    for (name, request, status, part) in examples() {
        let (ours, theirs) = gateways.send(&request).await;
        let headers = ours
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap()));
        let text = headers.collect::<String>() + &ours.body;
        if ours.status != status || !text.contains(part) {
            failures.push(format!("{name}: {request:?} gives {ours:?}"));
        } else if outcome::compare(&ours, &theirs).is_ok() {
            failures.push(format!("{name}: {request:?} shows no difference"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn documentation_lists_each_difference_once() {
    let (_, section) = DOCUMENTATION
        .split_once("## Differences from grpc-gateway")
        .unwrap();
    let rows = section.lines().skip_while(|line| !line.starts_with("|---"));
    let rows = rows
        .skip(1)
        .map_while(|row| row.strip_prefix("| ")?.split(" | ").next());
    let mut listed: Vec<_> = rows.collect();
    listed.sort_unstable();
    let tested = examples().into_iter().map(|(name, ..)| name);
    let tested: BTreeSet<_> = tested.chain(outcome::ALLOWED).collect();
    assert_eq!(listed, Vec::from_iter(tested));
}

/// Only the form of errors differs: Catena has all details of grpc-gateway, except for `DebugInfo`.
#[tokio::test]
async fn errors_have_the_details_and_the_metadata_of_the_service() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    let url = |name: &str| format!("type.googleapis.com/{name}");
    let details = json!([
        {"@type": url("google.rpc.ErrorInfo"), "reason": "", "domain": "shop", "metadata": {"id": "7"}},
        {"@type": url("google.rpc.PreconditionFailure"), "violations": [{"type": "TOS", "subject": "a", "description": "b"}]},
        {"@type": url("grpc.binarylog.v1.Message"), "length": 1, "data": "YQ=="},
        {"@type": url("google.rpc.BadRequest"), "fieldViolations": [{"field": "email", "description": "is missing"}]},
        {"@type": url("google.rpc.RetryInfo"), "retryDelay": "2s"},
        {"@type": url("google.rpc.DebugInfo"), "detail": "secret"},
    ]);

    let status = json!({"code": 3, "message": "no such 茶", "details": details});
    let request = Request::new("POST", "/v1/fail").json(status.to_string());
    let request = request
        .header("grpc-metadata-header-a", "1")
        .header("grpc-metadata-trailer-b", "2");
    let (ours, theirs) = gateways.send(&request).await;
    let (error, status) = (ours.json(), theirs.json());
    assert_eq!((ours.status, &error["message"]), (400, &status["message"]));
    assert_eq!(
        error["grpc_details"],
        json!(status["details"].as_array().unwrap()[..3])
    );
    assert_eq!(
        error["details"],
        json!([{"field": "email", "rule": "invalid", "message": "is missing"}])
    );
    assert_eq!(ours.headers["retry-after"], "2");
    assert_eq!(ours.headers["grpc-metadata-header-a"], "1");
    assert_eq!(ours.headers["grpc-trailer-trailer-b"], "2");
    assert!(!ours.body.contains("secret"));
}
