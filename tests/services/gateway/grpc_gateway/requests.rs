//! [`Generator`]: random requests for the methods of `echo.proto`, most of them valid.
//!
//! JSON is built as text, so that numbers keep their spelling.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;

use super::{gateways::Request, outcome::KEY_PREFIX};

#[derive(Clone, Copy)]
enum Type {
    Text,
    Bool,
    Bytes,
    Color,
    /// With its least and its greatest value.
    Integer(i128, i128),
    Float,
    Double,
    Time,
    Duration,
    Mask,
    Struct,
    Value,
    Any,
    Small,
    Child,
    List(&'static Type),
    Map(&'static Type, &'static Type),
}

const INT32: Type = Type::Integer(i32::MIN as i128, i32::MAX as i128);
const INT64: Type = Type::Integer(i64::MIN as i128, i64::MAX as i128);
const UINT32: Type = Type::Integer(0, u32::MAX as i128);
const UINT64: Type = Type::Integer(0, u64::MAX as i128);

/// The fields of `AllTypes`, with one or both of their names.
const FIELDS: &[(&[&str], Type)] = &[
    (&["text"], Type::Text),
    (&["flag"], Type::Bool),
    (&["data"], Type::Bytes),
    (&["color"], Type::Color),
    (&["int32_value", "int32Value"], INT32),
    (&["int64_value", "int64Value"], INT64),
    (&["uint32Value"], UINT32),
    (&["uint64Value"], UINT64),
    (&["sint32Value"], INT32),
    (&["sint64Value"], INT64),
    (&["fixed32Value"], UINT32),
    (&["fixed64Value"], UINT64),
    (&["sfixed32Value"], INT32),
    (&["sfixed64Value"], INT64),
    (&["floatValue"], Type::Float),
    (&["double_value", "doubleValue"], Type::Double),
    (&["optionalValue"], INT32),
    (&["renamed", "otherName"], Type::Text),
    (&["address_line_1", "addressLine1"], Type::Text),
    (&["child"], Type::Child),
    (&["children"], Type::List(&Type::Child)),
    (&["texts"], Type::List(&Type::Text)),
    (&["int64Values"], Type::List(&INT64)),
    (&["doubleValues"], Type::List(&Type::Double)),
    (&["colors"], Type::List(&Type::Color)),
    (&["labels"], Type::Map(&Type::Text, &Type::Text)),
    (&["prices"], Type::Map(&INT64, &Type::Double)),
    (&["answers"], Type::Map(&Type::Bool, &Type::Small)),
    (&["chosenText"], Type::Text),
    (&["chosenNumber"], INT32),
    (&["chosenMessage"], Type::Small),
    (&["time"], Type::Time),
    (&["duration"], Type::Duration),
    (&["mask"], Type::Mask),
    (&["object"], Type::Struct),
    (&["value"], Type::Value),
    (&["list"], Type::List(&Type::Value)),
    (&["any"], Type::Any),
    (&["wrappedInt64"], INT64),
    (&["wrappedUint32"], UINT32),
    (&["wrappedFloat"], Type::Float),
    (&["wrappedDouble"], Type::Double),
    (&["wrappedFlag"], Type::Bool),
    (&["wrappedText"], Type::Text),
    (&["wrappedData"], Type::Bytes),
];

/// The deepest nesting of generated messages and structs.
const DEPTH_MAX: usize = 3;

pub(super) struct Generator {
    rng: StdRng,
    /// Whether the request is a `PATCH` whose mask is filled from the body.
    fills_mask: bool,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            fills_mask: false,
        }
    }

    pub(super) fn request(&mut self) -> Request {
        let kind = self.rng.random_range(0..20);
        self.fills_mask = matches!(kind, 10..=12);
        let (query, segment) = (self.query(""), self.segment());
        match kind {
            0..=3 => Request::new("GET", format!("/v1/values?{query}")),
            4..=7 => Request::new("POST", format!("/v1/values?{query}")).json(self.message(0)),
            8 => Request::new("POST", format!("/v1/values/{segment}")).json(self.message(0)),
            9 => {
                let target = format!("/v1/child/{segment}?{query}&{}", self.query("child."));
                Request::new("PUT", target).json(self.message(0))
            }
            10..=12 => Request::new("PATCH", "/v1/resources").json(self.message(0)),
            13 => {
                let (method, query) = self.pick(&[
                    ("PUT", ""),
                    ("PATCH", "?update_mask=text,child.int32_value"),
                ]);
                Request::new(method, format!("/v1/resources{query}")).json(self.message(0))
            }
            14 => Request::new("POST", format!("/v1/values/{segment}:cancel?{query}")),
            15 => Request::new("DELETE", format!("/v1/values/{segment}?{query}")),
            16 => Request::new("GET", self.path()),
            17 => self.metadata(),
            18 => self.failure(),
            _ => self.other_body(),
        }
    }

    fn path(&mut self) -> String {
        let segments = [self.segment(), self.segment()];
        match self.rng.random_range(0..5) {
            0 => {
                let types = [INT64, UINT32, Type::Double, Type::Bool, Type::Color];
                format!(
                    "/v1/numbers/{}",
                    types.map(|kind| encode(&self.text(kind))).join("/")
                )
            }
            1 => format!("/v1/lists/{},{}", self.text(INT64), self.text(INT64)),
            2 => format!("/v1/names/shelves/{}", segments.join("/books/")),
            3 => format!("/v1/files/{}", segments.join("/")),
            _ => format!("/v1/unknown/{}", segments[0]),
        }
    }

    fn metadata(&mut self) -> Request {
        let mut request = Request::new("GET", "/v1/metadata");
        for _ in 0..self.rng.random_range(0..5) {
            let (name, value) = self.pick(&[
                ("Grpc-Metadata-Tenant", "a b"),
                ("grpc-metadata-tenant", "c,d"),
                ("grpc-metadata-a_b.c", ""),
                ("grpc-metadata-token-bin", "AP8Q"),
                ("grpc-metadata-token-bin", "/w=="),
                ("grpc-metadata-header-session", "7"),
                ("grpc-metadata-header-session", "8"),
                ("cookie", "a=1; b=2"),
                ("if-match", "\"7\""),
                ("user-agent", "test"),
                ("x-other", "1"),
            ]);
            request = request.header(name, value);
        }
        request.header("authorization", "Bearer token")
    }

    /// Errors of the server are left out, because many of them would open the circuit breaker.
    fn failure(&mut self) -> Request {
        let code = self.pick(&[1, 3, 5, 6, 7, 10, 11, 16]);
        let body = format!(
            r#"{{"code":{code},"details":[{}]}}"#,
            self.json(Type::Any, 1)
        );
        Request::new("POST", "/v1/fail").json(body)
    }

    fn other_body(&mut self) -> Request {
        match self.rng.random_range(0..4) {
            0 => Request::new("PUT", "/v1/texts").json(self.json(Type::List(&Type::Text), 0)),
            1 => Request::new("POST", "/v1/only-child")
                .json(format!(r#"{{"child":{}}}"#, self.message(1))),
            2 => Request::new("POST", "/v1/values"),
            _ => Request::new("POST", "/v1/values").json(self.pick(&[
                "",
                "{",
                "[]",
                r#"{"text":"a","text":"b"}"#,
                r#"{"renamed":"a","otherName":"b"}"#,
                r#"{"unknown":[1],"empty":{}}"#,
                r#"{"texts":[null]}"#,
                r#"{"texts":"a"}"#,
                r#"{"labels":{"k":null}}"#,
                r#"{"any":{}}"#,
                r#"{"any":{"@type":"type.googleapis.com/no.Such"}}"#,
            ])),
        }
    }

    fn fields(&mut self) -> Vec<(&'static str, Type)> {
        let count = self.rng.random_range(0..6);
        let fields: Vec<_> = FIELDS.sample(&mut self.rng, count).collect();
        fields
            .iter()
            .map(|(names, kind)| (self.pick(names), *kind))
            .collect()
    }

    fn query(&mut self, prefix: &str) -> String {
        let mut pairs = Vec::new();
        for (name, kind) in self.fields() {
            let mut add = |name: String, text: String| {
                pairs.push(format!("{}={}", encode(&name), encode(&text)))
            };
            let name = format!("{prefix}{name}");
            match kind {
                Type::List(Type::Child | Type::Value) | Type::Map(_, Type::Small) | Type::Any => {}
                Type::Child => add(format!("{name}.int32Value"), self.text(INT32)),
                Type::Small => add(format!("{name}.name"), self.text(Type::Text)),
                Type::List(item) => (0..2).for_each(|_| add(name.clone(), self.text(*item))),
                Type::Map(key, value) => {
                    add(format!("{name}[{}]", self.key(*key)), self.text(*value))
                }
                Type::Mask => add(name, "text,child.int32_value".to_owned()),
                Type::Struct | Type::Value => add(name, self.json(kind, 1)),
                _ => add(name, self.text(kind)),
            }
        }
        pairs.join("&")
    }

    fn message(&mut self, depth: usize) -> String {
        let mut values = BTreeMap::new();
        for (name, kind) in self.fields() {
            let is_left_out = depth >= DEPTH_MAX || (self.fills_mask && matches!(kind, Type::Any));
            if !is_left_out {
                let is_null = self.rng.random_ratio(1, 20);
                let json = if is_null {
                    "null".to_owned()
                } else {
                    self.json(kind, depth + 1)
                };
                values.insert(name.to_owned(), json);
            }
        }
        object(values)
    }

    fn json(&mut self, kind: Type, depth: usize) -> String {
        let count = self.rng.random_range(0..3);
        match kind {
            Type::Child => self.message(depth),
            Type::Small => format!(r#"{{"id":{}}}"#, self.json(INT64, depth)),
            Type::List(item) => {
                let items: Vec<_> = (0..count).map(|_| self.json(*item, depth)).collect();
                format!("[{}]", items.join(","))
            }
            Type::Map(key, value) => object(
                (0..count)
                    .map(|_| (self.key(*key), self.json(*value, depth)))
                    .collect(),
            ),
            Type::Struct => {
                let count = count + usize::from(self.fills_mask);
                object(
                    (0..count)
                        .map(|_| (self.key(Type::Text), self.json(Type::Value, depth + 1)))
                        .collect(),
                )
            }
            Type::Value => self.value(depth),
            Type::Any => self.any(depth),
            Type::Bool => self.pick(&["true", "false"]).to_owned(),
            Type::Color => self
                .pick(&["\"RED\"", "\"COLOR_UNSPECIFIED\"", "2", "7", "-1"])
                .to_owned(),
            Type::Duration => {
                json!(self.pick(&["0s", "1.5s", "-0.000000001s", "315576000000s", "3.000010s"]))
                    .to_string()
            }
            Type::Integer(..) | Type::Float | Type::Double => self.number(kind),
            _ => json!(self.text(kind)).to_string(),
        }
    }

    /// A number in one of the spellings of JSON.
    fn number(&mut self, kind: Type) -> String {
        let text = self.text(kind);
        match (kind, self.rng.random_range(0..4)) {
            _ if text.contains(['N', 'I', 'x']) => format!("\"{text}\""),
            (_, 0) => format!("\"{text}\""),
            (Type::Integer(..), 1) => format!("{text}{}", self.pick(&[".0", "e0", ".000E+0"])),
            _ => text,
        }
    }

    fn value(&mut self, depth: usize) -> String {
        match self
            .rng
            .random_range(0..if depth < DEPTH_MAX { 7 } else { 5 })
        {
            0 => "null".to_owned(),
            1 => self.json(Type::Bool, depth),
            2 => self.json(Type::Text, depth),
            3 => self.rng.random::<i64>().to_string(),
            4 => self
                .pick(&["0", "-0.0", "3", "0.1", "1e300", "5e-324"])
                .to_owned(),
            5 => self.json(Type::Struct, depth),
            _ => self.json(Type::List(&Type::Value), depth + 1),
        }
    }

    fn any(&mut self, depth: usize) -> String {
        let (name, field, kind) = self.pick(&[
            ("echo.SmallMessage", "id", INT64),
            ("echo.AllTypes", "child", Type::Child),
            ("google.protobuf.Duration", "value", Type::Duration),
            ("google.protobuf.DoubleValue", "value", Type::Double),
            ("google.protobuf.Struct", "value", Type::Struct),
            ("google.protobuf.Any", "value", Type::Any),
            // echo.proto does not import these types.
            ("google.rpc.ResourceInfo", "owner", Type::Text),
            ("grpc.binarylog.v1.Message", "data", Type::Bytes),
        ]);

        format!(
            r#"{{"{field}":{},"@type":"type.googleapis.com/{name}"}}"#,
            self.json(kind, depth + 1)
        )
    }

    /// A scalar as it is written in a query. Some are invalid.
    fn text(&mut self, kind: Type) -> String {
        let texts: &[&str] = match kind {
            Type::Text => {
                let parts = [
                    "a", "B", " ", "+", "&", "=", "%", "/", "\"", "\\", "\n", "\0", "茶", "🍵",
                    "null",
                ];
                let count = self.pick(&[0, 1, 3, 70]);
                return (0..count).map(|_| self.pick(&parts)).collect();
            }
            Type::Mask => &["", "text", "int32Value,child.doubleValue"],
            _ if self.rng.random_ratio(1, 40) => &["x"],
            Type::Integer(least, greatest) => {
                let any = self.rng.random_range(least..=greatest);
                let outside = self.pick(&[least - 1, greatest + 1]);
                return self
                    .pick(&[
                        0, 1, least, greatest, any, any, any, any, any, any, any, outside,
                    ])
                    .to_string();
            }
            Type::Float if self.rng.random() => return float(f32::from_bits(self.rng.random())),
            Type::Double if self.rng.random() => return float(f64::from_bits(self.rng.random())),
            Type::Float | Type::Double => &[
                "0",
                "-0",
                "0.1",
                "NaN",
                "Infinity",
                "-Infinity",
                "3.4028235e38",
                "1e39",
                "1e999",
                "16777217",
                // Rounding to a `double` first would give another `float`.
                "1.00000005960464477539062500001",
            ],
            Type::Bool => &["true", "false", "1", "0", "True", "f"],
            Type::Bytes => &["", "YQ==", "+/+/", "-_-_", "AAECAw=="],
            Type::Color => &["RED", "GREEN", "0", "1"],
            Type::Time => &[
                "2026-01-02T03:04:05Z",
                "1969-12-31T23:59:59.999999999Z",
                "0001-01-01T00:00:00Z",
                "9999-12-31T23:59:59.120Z",
                "2024-02-29T12:00:00+08:00",
                "2026-02-30T00:00:00Z",
            ],
            Type::Duration => &["0s", "1.5s", "-1h30m", "250ms", "1ns"],
            _ => unreachable!("the type has no text"),
        };
        self.pick(texts).to_owned()
    }

    fn key(&mut self, kind: Type) -> String {
        match kind {
            Type::Text => format!("{KEY_PREFIX}{}", self.pick(&["", "A", "_b", "茶", " c"])),
            Type::Bool => self.json(kind, 0),
            _ => self.text(kind),
        }
    }

    fn segment(&mut self) -> String {
        encode(self.pick(&[
            "a", "a b", "茶", "100%", "a+b", "a.b", "a?b#c", "a,b", "a@b",
        ]))
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.rng).unwrap()
    }
}

fn float(number: impl std::fmt::LowerExp) -> String {
    format!("{number:e}").replace("inf", "Infinity")
}

fn object(values: BTreeMap<String, String>) -> String {
    let entries = values
        .iter()
        .map(|(key, value)| format!("{}:{value}", json!(key)));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
}

/// Percent-encodes a segment of a path, or a part of a query.
fn encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
