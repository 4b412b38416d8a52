//! [`TraceSettings`]: what is sampled, and where spans go.

use std::{collections::BTreeMap, time::Duration};

use catena_registry::channel::{Identity, Roots, TlsOptions};
use catena_telemetry::trace::Sampling;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use crate::otlp::{OtlpSettings, Protocol};

/// The settings of a process for traces.
#[derive(Clone, Default)]
pub struct TraceSettings {
    /// Which traces are recorded.
    pub sampling: Sampling,
    /// The URL of SkyWalking's HTTP port, or empty.
    pub skywalking: String,
    pub(crate) is_off: bool,
    pub(crate) otlp: Option<OtlpSettings>,
    /// The name of a process's only service at the OTLP endpoint. Elsewhere, callers use its registered name.
    pub(crate) service_name: Option<String>,
    pub(crate) resource: Vec<(String, String)>,
    /// The variables that cannot be used, for the log.
    pub(crate) problems: Vec<String>,
}

/// Checks the URL of a server that receives spans. An empty text is not set.
pub fn check_url(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        url(text)?;
    }
    Ok(text.to_owned())
}

pub(crate) fn url(text: &str) -> Result<Uri, String> {
    let is_valid = |url: &Uri| {
        let is_host = |it: &http::uri::Authority| {
            let has_port = it.as_str().len() > it.host().len();
            !it.host().is_empty() && !it.as_str().contains('@') && has_port == it.port().is_some()
        };
        matches!(url.scheme_str(), Some("http" | "https")) && url.authority().is_some_and(is_host)
    };
    let url = text.parse().ok().filter(is_valid);
    url.ok_or_else(|| "expected http://HOST:PORT or https://HOST:PORT, without a user".to_owned())
}

impl TraceSettings {
    /// The defaults, with OpenTelemetry's standard variables.
    ///
    /// A platform may set them for all its programs, so an unusable one does not stop the program.
    /// It is logged as an error when the exporter starts.
    pub fn from_environment() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok()?)));
        let mut settings = Self::default();
        settings.read_variables(variables);
        settings
    }

    fn read_variables(&mut self, variables: impl IntoIterator<Item = (String, String)>) {
        let variables = variables.into_iter().filter_map(|(name, text)| {
            let name = name.strip_prefix("OTEL_")?.to_owned();
            Some((name, text.trim().to_owned())).filter(|(_, text)| !text.is_empty())
        });
        let mut variables = Variables(variables.collect());
        let results = [
            self.read_sampler(&mut variables),
            self.read_resource(&mut variables),
            self.read_exporter(&mut variables),
        ];
        self.problems = results.into_iter().filter_map(Result::err).collect();
        // These change which spans a backend gets, or how. All others concern logs, metrics or one language.
        let prefixes = ["BSP_", "SPAN_", "ATTRIBUTE_", "PROPAGATORS", "CONFIG_FILE"];
        let names = variables.0.into_keys();
        let unused = names.filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        self.problems
            .extend(unused.map(|name| format!("OTEL_{name} is not supported")));
    }

    fn read_sampler(&mut self, variables: &mut Variables) -> Result<(), String> {
        let ratio = |text: &str| {
            let ratio = text.parse().ok().filter(|it| (0.0..=1.0).contains(it));
            ratio.ok_or_else(|| "expected a number from 0 to 1".to_owned())
        };
        let ratios = [
            ("parentbased_always_on", Some(1.0)),
            ("parentbased_always_off", Some(0.0)),
            ("parentbased_traceidratio", None),
            ("always_on", Some(1.0)),
            ("always_off", Some(0.0)),
            ("traceidratio", None),
        ];
        self.sampling.ratio = match variables.one_of("TRACES_SAMPLER", &ratios)? {
            Some(Some(ratio)) => ratio,
            Some(None) => variables.parse("TRACES_SAMPLER_ARG", ratio)?.unwrap_or(1.0),
            None => self.sampling.ratio,
        };
        Ok(())
    }

    fn read_resource(&mut self, variables: &mut Variables) -> Result<(), String> {
        self.service_name = variables.0.remove("SERVICE_NAME");
        self.resource = variables
            .parse("RESOURCE_ATTRIBUTES", pairs)?
            .unwrap_or_default();
        if let Some(at) = self
            .resource
            .iter()
            .position(|(key, _)| key == "service.name")
        {
            let (_, name) = self.resource.remove(at);
            self.service_name.get_or_insert(name);
        }
        Ok(())
    }

    fn read_exporter(&mut self, variables: &mut Variables) -> Result<(), String> {
        self.is_off = variables.one_of("SDK_DISABLED", &BOOLEANS)? == Some(true);
        let is_named = variables.one_of("TRACES_EXPORTER", &[("otlp", true), ("none", false)])?;
        let endpoint = variables.otlp_name("ENDPOINT");
        if is_named.unwrap_or(variables.0.contains_key(&endpoint)) {
            let otlp = otlp_settings(variables, &endpoint);
            self.otlp =
                Some(otlp.map_err(|error| format!("{error}; no spans are sent with OTLP"))?);
        }
        Ok(())
    }
}

const BOOLEANS: [(&str, bool); 2] = [("true", true), ("false", false)];

fn otlp_settings(variables: &mut Variables, endpoint: &str) -> Result<OtlpSettings, String> {
    let protocols = [
        ("grpc", Protocol::Grpc),
        ("http/protobuf", Protocol::Protobuf),
        ("http/json", Protocol::Json),
    ];
    let [
        protocol,
        insecure,
        headers_name,
        timeout,
        compression,
        authority,
        certificate,
        key,
    ] = [
        "PROTOCOL",
        "INSECURE",
        "HEADERS",
        "TIMEOUT",
        "COMPRESSION",
        "CERTIFICATE",
        "CLIENT_CERTIFICATE",
        "CLIENT_KEY",
    ]
    .map(|name| variables.otlp_name(name));
    let protocol = variables
        .one_of(&protocol, &protocols)?
        .unwrap_or(Protocol::Protobuf);
    let is_insecure = variables.one_of(&insecure, &BOOLEANS)? == Some(true);
    let parse_url = |text: &str| match protocol {
        Protocol::Grpc if text.contains("://") => url(text),
        Protocol::Grpc => url(&format!(
            "{}://{text}",
            if is_insecure { "http" } else { "https" }
        )),
        _ if endpoint.contains("TRACES") => url(text),
        _ => url(&format!("{}/v1/traces", text.trim_end_matches('/'))),
    };
    let default = match protocol {
        Protocol::Grpc => "http://localhost:4317",
        Protocol::Protobuf | Protocol::Json => "http://localhost:4318/v1/traces",
    };
    let millis = |text: &str| {
        let millis = text.parse::<u32>().ok().filter(|millis| *millis > 0);
        millis.ok_or_else(|| "expected a number of milliseconds above 0".to_owned())
    };
    let mut file = |name: &str| {
        variables.parse(name, |path| match std::fs::File::open(path) {
            Ok(_) => Ok(path.into()),
            Err(error) => Err(format!("cannot read {path}: {error}")),
        })
    };
    let tls = TlsOptions {
        roots: file(&authority)?.map_or(Roots::System, Roots::File),
        identity: match (file(&certificate)?, file(&key)?) {
            (Some(certificates), Some(key)) => Some(Identity { certificates, key }),
            (None, None) => None,
            _ => return Err(format!("OTEL_{certificate} and OTEL_{key} belong together")),
        },
        ..TlsOptions::default()
    };
    Ok(OtlpSettings {
        url: variables
            .parse(endpoint, parse_url)?
            .unwrap_or(Uri::from_static(default)),
        protocol,
        headers: variables.parse(&headers_name, headers)?.unwrap_or_default(),
        timeout: Duration::from_millis(variables.parse(&timeout, millis)?.unwrap_or(10_000).into()),
        is_compressed: variables.one_of(&compression, &[("gzip", true), ("none", false)])?
            == Some(true),
        tls,
    })
}

/// The variables that are not used yet, without the prefix `OTEL_`.
struct Variables(BTreeMap<String, String>);

impl Variables {
    /// The variable for traces if it is set, and otherwise the one for all signals.
    fn otlp_name(&self, setting: &str) -> String {
        let name = Some(format!("EXPORTER_OTLP_TRACES_{setting}"));
        let name = name.filter(|name| self.0.contains_key(name));
        name.unwrap_or_else(|| format!("EXPORTER_OTLP_{setting}"))
    }

    /// The error does not have the value, which may be a secret.
    fn parse<T>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        let parsed = self.0.remove(name).map(|text| parse(&text));
        parsed
            .transpose()
            .map_err(|error| format!("invalid OTEL_{name}: {error}"))
    }

    fn one_of<T: Copy>(&mut self, name: &str, words: &[(&str, T)]) -> Result<Option<T>, String> {
        self.parse(name, |text| {
            let found = words
                .iter()
                .find(|(word, _)| word.eq_ignore_ascii_case(text));
            let names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            found
                .map(|(_, value)| *value)
                .ok_or_else(|| format!("expected one of {}", names.join(", ")))
        })
    }
}

/// Parses `name=value,name=value`, with percent-encoded values.
fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |pair: &str| {
        let (name, value) = pair
            .split_once('=')
            .filter(|(name, _)| !name.trim().is_empty())?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        Some((name.trim().to_owned(), value.into_owned()))
    };
    let pairs: Option<_> = text
        .split(',')
        .filter(|it| !it.trim().is_empty())
        .map(pair)
        .collect();
    pairs.ok_or_else(|| "expected NAME=VALUE, separated by commas".to_owned())
}

fn headers(text: &str) -> Result<HeaderMap, String> {
    let header = |(name, value): (String, String)| {
        Some((
            HeaderName::try_from(name).ok()?,
            HeaderValue::try_from(value).ok()?,
        ))
    };
    let headers: Option<_> = pairs(text)?.into_iter().map(header).collect();
    headers.ok_or_else(|| "a name or a value is not valid in an HTTP header".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &str) -> TraceSettings {
        let mut settings = TraceSettings::default();
        let variables = variables.split(' ').filter_map(|it| it.split_once('='));
        let name = |name: &str| format!("OTEL_{}", name.replace('*', "EXPORTER_OTLP_"));
        settings.read_variables(variables.map(|(key, text)| (name(key), text.to_owned())));
        settings
    }

    #[test]
    fn the_endpoint_follows_the_rules_of_the_specification() {
        #[rustfmt::skip]
        let cases = [
            ("", None),
            ("*ENDPOINT=", None),
            ("*ENDPOINT=http://a:1 TRACES_EXPORTER=none", None),
            ("TRACES_EXPORTER=OTLP", Some("http://localhost:4318/v1/traces")),
            ("*ENDPOINT=https://a/base/", Some("https://a/base/v1/traces")),
            ("*ENDPOINT=http://a:1 *TRACES_ENDPOINT=http://[::1]:2/own", Some("http://[::1]:2/own")),
            ("*ENDPOINT=a:4317 *PROTOCOL=grpc *INSECURE=True", Some("http://a:4317/")),
            ("*ENDPOINT=a:4317 *TRACES_PROTOCOL=grpc", Some("https://a:4317/")),
        ];
        for (variables, url) in cases {
            let settings = read(variables);
            assert_eq!(settings.problems, [""; 0], "{variables}");
            assert_eq!(
                settings.otlp.map(|it| it.url.to_string()).as_deref(),
                url,
                "{variables}"
            );
        }
    }

    #[test]
    fn unusable_variables_are_named_without_their_values() {
        #[rustfmt::skip]
        let cases = [
            ("*ENDPOINT=http://user:secret@a", "OTEL_EXPORTER_OTLP_ENDPOINT"),
            ("*ENDPOINT=http://a:99999", "OTEL_EXPORTER_OTLP_ENDPOINT"),
            ("*ENDPOINT=http://a *HEADERS=secret", "OTEL_EXPORTER_OTLP_HEADERS"),
            ("TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=10", "OTEL_TRACES_SAMPLER_ARG"),
            ("TRACES_EXPORTER=zipkin", "OTEL_TRACES_EXPORTER"),
            ("BSP_MAX_QUEUE_SIZE=1", "OTEL_BSP_MAX_QUEUE_SIZE"),
        ];
        for (variables, name) in cases {
            let settings = read(variables);
            let problems = settings.problems.join("\n");
            assert!(
                problems.contains(name) && !problems.contains("secret"),
                "{problems}"
            );
            assert!(settings.otlp.is_none() && settings.sampling == Sampling::default());
        }
    }

    #[test]
    fn values_are_percent_decoded() {
        let settings = read(
            "*ENDPOINT=http://a *HEADERS=Authorization=Basic%20YQ==,b=c RESOURCE_ATTRIBUTES=service.name=s,k=%2C",
        );
        assert_eq!(
            settings.otlp.unwrap().headers["authorization"],
            "Basic YQ=="
        );
        assert_eq!(settings.service_name.as_deref(), Some("s"));
        assert_eq!(settings.resource, [("k".to_owned(), ",".to_owned())]);
    }
}
