//! The table `gateway.web.cors`, which lists the sites whose web pages may use the gateway.

use std::{collections::BTreeSet, time::Duration};

use catena_middleware::{
    cors::{CorsRules, OriginPattern},
    path::Methods,
};
use catena_util::de::{duration, invalid, value};
use http::{HeaderName, HeaderValue};
use serde::{Deserialize, Deserializer};

use crate::invalid::{method_names, table};

/// The methods that pages may use by default.
const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];

/// The response headers that pages may always read.
const EXPOSED_HEADERS: [&str; 9] = [
    "etag",
    "grpc-message",
    "grpc-status",
    "grpc-status-details-bin",
    "idempotency-replayed",
    "location",
    "retry-after",
    "www-authenticate",
    "x-trace-id",
];

/// The rules, and the settings that cannot work as they are written.
#[derive(Clone, Debug)]
pub(super) struct CorsSettings {
    pub(super) rules: CorsRules,
    /// Keys, and what to write instead.
    pub(super) warnings: Vec<(&'static str, &'static str)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Fields {
    /// The origins of the pages. `https://*.example.com` stands for all subdomains.
    ///
    /// Default: required
    ///
    /// Example: `{ origins: ["https://shop.example.com"] }`
    #[serde(deserialize_with = "origins")]
    origins: Vec<OriginPattern>,
    /// The methods that the pages may use.
    ///
    /// Default: `GET`, `HEAD`, `POST`, `PUT`, `PATCH` and `DELETE`
    ///
    /// Example: `{ origins: ["https://shop.example.com"], methods: [GET] }`
    #[serde(default = "default_methods", deserialize_with = "method_names")]
    methods: Vec<String>,
    /// The headers that the pages may send.
    ///
    /// Default: all
    ///
    /// Example: `{ origins: ["https://shop.example.com"], headers: [content-type] }`
    headers: Option<Vec<String>>,
    /// The response headers that the pages may read, besides the gateway's own, such as `x-trace-id`.
    ///
    /// Default: none
    ///
    /// Example: `{ origins: ["https://shop.example.com"], exposed-headers: [x-total] }`
    #[serde(default)]
    exposed_headers: Vec<String>,
    /// Whether browsers send cookies and client certificates.
    ///
    /// Default: `false`
    ///
    /// Example: `{ origins: ["https://shop.example.com"], credentials: true }`
    #[serde(default)]
    credentials: bool,
    /// How long browsers remember the answer to a preflight.
    ///
    /// Default: `10m`
    ///
    /// Example: `{ origins: ["https://shop.example.com"], max-age: 1h }`
    #[serde(default = "default_max_age", deserialize_with = "max_age")]
    max_age: Duration,
}

fn origins<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<OriginPattern>, D::Error> {
    let expected = "a list of origins such as https://shop.example.com or https://*.example.com, \
                    without a path or a slash at the end";
    let texts: Vec<String> = value(from, expected)?;
    let origins: Option<_> = texts
        .iter()
        .map(|text| OriginPattern::parse(text))
        .collect();
    origins.ok_or_else(|| invalid(expected))
}

fn default_methods() -> Vec<String> {
    METHODS.map(str::to_owned).to_vec()
}

fn max_age<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    duration(from, Duration::ZERO, "a duration such as 10m")
}

fn default_max_age() -> Duration {
    Duration::from_secs(10 * 60)
}

impl<'de> Deserialize<'de> for CorsSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields: Fields = table(from, "a table with a list `origins`")?;
        fields.settings().map_err(invalid)
    }
}

impl Fields {
    /// The error says what is expected.
    ///
    /// For requests with credentials, browsers read `*` in a response as a name, not as a wildcard.
    fn settings(self) -> Result<CorsSettings, &'static str> {
        let (method_form, header_form) = (
            "HTTP methods such as GET",
            "names of headers such as content-type",
        );
        let has_wildcard = |names: &[String]| names.iter().any(|name| name == "*");
        let methods = Methods::parse(&self.methods).ok_or(method_form)?;
        let mut warnings = Vec::from_iter(methods.warning().map(|text| ("methods", text)));

        let methods = match methods.is_wildcard() {
            true => {
                let names = self
                    .methods
                    .iter()
                    .map(|name| name.trim().to_ascii_uppercase());
                let names = names.chain(default_methods()).chain(["*".to_owned()]);
                join(&Vec::from_iter(BTreeSet::from_iter(names)))
            }
            false => join(&methods.into_list()),
        };

        if self.credentials && has_wildcard(&self.exposed_headers) {
            let message = "browsers ignore \"*\" together with `credentials`: list the headers";
            warnings.push(("exposed-headers", message));
        }

        let headers = self.headers.filter(|names| !has_wildcard(names));
        let headers = headers.map(|names| header_list(&names).ok_or(header_form));
        let always = EXPOSED_HEADERS.map(str::to_owned);
        let exposed = [&always[..], &self.exposed_headers].concat();
        let rules = CorsRules {
            origins: self.origins,
            methods: methods.ok_or(method_form)?,
            headers: headers.transpose()?,
            exposed_headers: header_list(&exposed).ok_or(header_form)?,
            credentials: self.credentials,
            max_age: self.max_age,
        };
        Ok(CorsSettings { rules, warnings })
    }
}

/// Checks names of headers. `None` if one is invalid.
fn header_list(names: &[String]) -> Option<HeaderValue> {
    let names = names.iter().map(|name| name.parse::<HeaderName>().ok());
    join(&names.collect::<Option<Vec<_>>>()?)
}

/// The value of a header that is a list.
fn join(items: &[impl ToString]) -> Option<HeaderValue> {
    let items: Vec<_> = items.iter().map(ToString::to_string).collect();
    HeaderValue::try_from(items.join(", ")).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::web::WebSettings;

    fn parse(cors: serde_json::Value) -> Result<WebSettings, serde_json::Error> {
        serde_json::from_value(json!({ "cors": cors }))
    }

    #[test]
    fn only_origins_are_required() {
        let rules = parse(json!({"origins": ["https://*.example.com"]}));
        let rules = rules.unwrap().cors.unwrap().rules;
        assert_eq!(rules.methods, "GET, HEAD, POST, PUT, PATCH, DELETE");
        assert!(rules.headers.is_none() && !rules.credentials);
        assert_eq!(rules.max_age.as_secs(), 600);

        let rules = parse(json!({
            "origins": [], "methods": ["get"], "headers": ["X-A", "x-b"], "exposed-headers": ["x-total"],
            "credentials": true, "max-age": "1h"
        }));
        let rules = rules.unwrap().cors.unwrap().rules;
        assert_eq!(
            (rules.methods, rules.headers.unwrap()),
            ("GET".parse().unwrap(), "x-a, x-b".parse().unwrap())
        );

        let exposed = rules.exposed_headers.to_str().unwrap();
        assert!(exposed.starts_with("etag, ") && exposed.ends_with(", x-total"));
        assert!(WebSettings::default().cors.is_none());
    }

    #[test]
    fn errors_say_what_is_expected() {
        for (cors, expected) in [
            (json!({}), "origins"),
            (json!({"origins": ["https://example.com/"]}), "a slash"),
            (json!({"origins": [], "max-age": 600}), "10m"),
            (json!({"origins": ["*"]}), "https://shop.example.com"),
            (json!({"origins": [], "methods": ["hunter 2"]}), "GET"),
            (
                json!({"origins": [], "headers": ["hunter 2"]}),
                "content-type",
            ),
            (json!({"origins": [], "max-age": "hunter 2"}), "10m"),
            (json!({"origins": [], "maxage": "1m"}), "max-age"),
        ] {
            let error = parse(cors).unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains("hunter"),
                "{error}"
            );
        }
    }

    #[test]
    fn wildcards_work_with_credentials_or_have_a_warning() {
        let settings = parse(json!({
            "origins": [], "methods": ["*"], "headers": ["*"], "exposed-headers": ["*"], "credentials": true
        }));
        let settings = settings.unwrap();
        let keys: Vec<_> = settings
            .warnings()
            .into_iter()
            .map(|(key, _)| key)
            .collect();
        assert_eq!(keys, ["cors.exposed-headers"]);

        let rules = settings.cors.unwrap().rules;
        assert_eq!(rules.methods, "*, DELETE, GET, HEAD, PATCH, POST, PUT");
        assert_eq!(rules.headers, None);

        let misspelt = parse(json!({"origins": [], "methods": ["DELTE"]})).unwrap();
        assert_eq!(misspelt.warnings()[0].0, "cors.methods");
    }
}
