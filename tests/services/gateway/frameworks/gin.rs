//! A route with `conventions: gin` and a real Gin handler get the same requests. The service must get the
//! same message from both, and the client the same JSON. `CATENA_SEED` selects other requests.

use std::{env, net::SocketAddr};

use catena_app::url_encode;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::Value;

use super::peers::Peers;
use crate::fixture::http_client::{Client, Version};

const REQUESTS: usize = 1500;

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data; boundary=part";

/// The fields of a body, each with valid and invalid values.
const JSON_FIELDS: &[(&str, &[&str])] = &[
    ("title", &[r#""""#, r#""<tea> & 茶\n""#, "null", "7"]),
    (
        "user_id",
        &["0", "-7", "9007199254740993", "9223372036854775808", "1.5"],
    ),
    ("TaskID", &["1", "18446744073709551615", "null", "-1"]),
    ("pageNo", &["0", "-2147483648", "5", "true"]),
    ("is_done", &["true", "false", "true", "1"]),
    ("price", &["0", "2", "0.1", "1e21", "1e-7", "123456789012"]),
    ("rating", &["0.1", "3", "16777217", "1e39"]),
    ("priority", &["0", "1", "9"]),
    ("image", &[r#""""#, r#""+/8=""#, "null"]),
    ("limit", &["0", "5", "null"]),
    ("reader_ids", &["[]", "[0,9007199254740993]", "null", "7"]),
    ("tags", &[r#"["","a"]"#, "[]"]),
    ("labels", &["{}", r#"{"Page_Size":"","b":"c"}"#]),
    ("pagers_by_user", &[r#"{"7":{"PAGE_SIZE":2},"-1":{}}"#]),
    (
        "pager",
        &["{}", r#"{"Page_size":5,"other":1}"#, "null", "[]"],
    ),
    ("history", &[r#"[{},{"Cursor":"a"}]"#]),
    ("due_at", &["{}", r#"{"seconds":1767225600,"Nanos":5}"#]),
    ("budget", &["{}", r#"{"value":9007199254740993}"#]),
    ("extra", &["{}", r#"{"Fields":[1,2.5,null,{"a":false}]}"#]),
    ("ClosedBy", &["null"]),
    ("unknown", &["1"]),
];

/// The same for queries and forms, in which Gin knows only the names of the Go fields.
const FORM_FIELDS: &[(&str, &[&str])] = &[
    ("Title", &["", "a b&c=茶", "1,2"]),
    ("UserId", &["", "7", "+7", "007", "-9007199254740993", "x"]),
    ("TaskID", &["", "18446744073709551615", "-1"]),
    ("PageNo", &["", "-3", "2147483648"]),
    ("IsDone", &["", "true", "1", "t", "False", "0", "maybe"]),
    ("Price", &["", "2", ".5", "1e3"]),
    ("Rating", &["", "0.1"]),
    ("Priority", &["", "1"]),
    ("Limit", &["", "0", "5"]),
    ("ReaderIds", &["", "1", "2", "1,2"]),
    ("Tags", &["", "a", "a,b"]),
    ("Labels", &[r#"{"a":"b"}"#]),
    ("History", &[r#"{"page_size":2}"#, "{}"]),
    ("PageSize", &["", "5"]),
    ("Cursor", &["", "a"]),
    ("DueAt", &[r#"{"seconds":5}"#]),
    ("_t", &["1767"]),
];

#[derive(Debug)]
struct Request {
    method: &'static str,
    query: String,
    content_type: &'static str,
    body: String,
}

/// The message that the service got and the JSON that the client got, or else the status.
type Outcome = Result<(String, Value), u16>;

impl Request {
    fn generate(random: &mut StdRng) -> Self {
        let (method, query, content_type, body) = match random.random_range(0..5) {
            0 => ("GET", form(random), "", String::new()),
            1 => ("POST", form(random), FORM, form(random)),
            2 => ("POST", String::new(), MULTIPART, multipart(random)),
            _ => ("PUT", String::new(), JSON, json(random)),
        };
        Self {
            method,
            query,
            content_type,
            body,
        }
    }

    async fn send(&self, address: SocketAddr) -> Outcome {
        let mut client = Client::connect(Version::Http1, address).await;
        let target = format!("/tasks?{}", self.query);
        let headers = [("content-type", self.content_type)];
        let response = client
            .call_with(self.method, &target, &headers, &self.body)
            .await;
        if response.status != 200 {
            return Err(response.status);
        }
        let received = response.headers["grpc-metadata-received"].to_str().unwrap();
        Ok((received.to_owned(), response.json()))
    }
}

fn json(random: &mut StdRng) -> String {
    let count = random.random_range(0..6);
    let fields = JSON_FIELDS.sample(random, count).map(|(name, values)| {
        let spellings = [name.to_uppercase(), name.to_lowercase(), (*name).to_owned()];
        format!(
            "{:?}:{}",
            spellings.choose(random).unwrap(),
            values.choose(random).unwrap()
        )
    });
    format!("{{{}}}", Vec::from_iter(fields).join(","))
}

/// A name can be repeated.
fn pairs(random: &mut StdRng) -> impl Iterator<Item = (&'static str, &'static str)> {
    (0..random.random_range(1..6)).map(|_| {
        let (name, values) = FORM_FIELDS.choose(random).unwrap();
        (*name, *values.choose(random).unwrap())
    })
}

fn form(random: &mut StdRng) -> String {
    let pairs = pairs(random).map(|(name, value)| format!("{name}={}", url_encode(value)));
    Vec::from_iter(pairs).join("&")
}

fn multipart(random: &mut StdRng) -> String {
    let parts = pairs(random).map(|(name, value)| {
        format!("--part\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    });
    String::from_iter(parts) + "--part--\r\n"
}

/// I9
#[tokio::test]
async fn route_and_gin_handler_agree_on_generated_requests() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    let seed = env::var("CATENA_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let mut mismatches = Vec::new();
    let mut successes = 0;
    for _ in 0..REQUESTS {
        let request = Request::generate(&mut random);
        let ours = request.send(peers.gateway.address()).await;
        let theirs = request.send(peers.gin).await;
        successes += usize::from(ours.is_ok());
        if ours != theirs {
            mismatches.push(format!(
                "{request:?}\n  Catena: {ours:?}\n  Gin: {theirs:?}"
            ));
        }
    }

    mismatches.sort_by_key(String::len);
    mismatches.truncate(12);
    assert!(
        mismatches.is_empty(),
        "seed {seed}:\n{}",
        mismatches.join("\n")
    );
    assert!(
        successes > REQUESTS / 2,
        "only {successes} requests are valid"
    );
}

/// Examples from `docs/reference/gateway-differences.md`, with whether Catena accepts them.
#[tokio::test]
async fn listed_differences_exist() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    for (query, content_type, body, is_accepted) in [
        ("user_id=7", FORM, "", true),
        ("UserId=7", JSON, "{}", true),
        ("", JSON, r#"{"user_id":"7"}"#, true),
        ("", JSON, r#"{"priority":"HIGH"}"#, true),
        ("", JSON, r#"{"due_at":"2026-01-01T00:00:00Z"}"#, true),
        ("", JSON, "", true),
        ("", JSON, r#"{"ClosedBy":{"Closer_1StId":7}}"#, true),
        ("", JSON, r#"{"title":"a","Title":"b"}"#, false),
        ("", JSON, r#"{"reader_ids":[null]}"#, false),
        ("Image=dGVh", FORM, "", true),
    ] {
        let request = Request {
            method: "POST",
            query: query.to_owned(),
            content_type,
            body: body.to_owned(),
        };
        let ours = request.send(peers.gateway.address()).await;
        assert_eq!(ours.is_ok(), is_accepted, "{request:?}");
        assert_ne!(ours, request.send(peers.gin).await, "{request:?}");
    }
}
