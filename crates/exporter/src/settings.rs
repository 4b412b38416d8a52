//! [`TraceSettings`]: what is sampled, and where spans go.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use catena_registry::channel::{Identity, Roots, TlsOptions};
use catena_telemetry::trace::Sampling;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use crate::{
    otlp::{OtlpSettings, Protocol},
    server::TIMEOUT,
};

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
    /// A platform may set them for all its programs, so an invalid one counts as not set, as the
    /// specification requires. It is logged as a warning when the exporter starts.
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
        let mut variables = Variables {
            values: variables.collect(),
            problems: Vec::new(),
        };
        self.read_sampler(&mut variables);
        self.read_resource(&mut variables);
        self.read_exporter(&mut variables);
        self.problems = variables.problems;

        // These change which spans a backend gets, or how. All others concern logs, metrics or one language.
        let prefixes = ["BSP_", "SPAN_", "ATTRIBUTE_", "PROPAGATORS", "CONFIG_FILE"];
        let names = variables.values.into_keys();
        let unused = names.filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        self.problems
            .extend(unused.map(|name| format!("OTEL_{name} is not supported")));
    }

    fn read_sampler(&mut self, variables: &mut Variables) {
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

        self.sampling.ratio = match variables.parse("TRACES_SAMPLER", one_of(&ratios)) {
            Some(Some(ratio)) => ratio,
            Some(None) => variables.parse("TRACES_SAMPLER_ARG", ratio).unwrap_or(1.0),
            None => self.sampling.ratio,
        };
    }

    fn read_resource(&mut self, variables: &mut Variables) {
        self.service_name = variables.values.remove("SERVICE_NAME");
        self.resource = variables
            .parse("RESOURCE_ATTRIBUTES", pairs)
            .unwrap_or_default();
        if let Some(at) = self
            .resource
            .iter()
            .position(|(key, _)| key == "service.name")
        {
            let (_, name) = self.resource.remove(at);
            self.service_name.get_or_insert(name);
        }
    }

    fn read_exporter(&mut self, variables: &mut Variables) {
        self.is_off = variables.parse("SDK_DISABLED", one_of(&BOOLEANS)) == Some(true);

        // A list can also have exporters that only other programs know.
        let is_named = variables.parse("TRACES_EXPORTER", |list| {
            let known = one_of(&[("otlp", true), ("none", false)]);
            let names = list.split(',').filter_map(|name| known(name.trim()).ok());
            names.max().map_or_else(|| known(list), Ok)
        });

        let has_endpoint = variables.values.keys().any(|name| {
            matches!(
                &**name,
                "EXPORTER_OTLP_ENDPOINT" | "EXPORTER_OTLP_TRACES_ENDPOINT"
            )
        });
        if is_named.unwrap_or(has_endpoint) {
            self.otlp = otlp_settings(variables, is_named.is_some());
        }
    }
}

const BOOLEANS: [(&str, bool); 2] = [("true", true), ("false", false)];

/// The default endpoint is used only if the exporter `is_named`.
fn otlp_settings(variables: &mut Variables, is_named: bool) -> Option<OtlpSettings> {
    let protocols = [
        ("grpc", Protocol::Grpc),
        ("http/protobuf", Protocol::Protobuf),
        ("http/json", Protocol::Json),
    ];
    let protocol = variables.otlp("PROTOCOL", one_of(&protocols));
    let protocol = protocol.unwrap_or(Protocol::Protobuf);

    let millis = |text: &str| {
        let millis = text
            .parse::<u32>()
            .map(|it| Duration::from_millis(it.into()));
        millis.map_err(|_| "expected a number of milliseconds".to_owned())
    };
    let timeout = variables.otlp("TIMEOUT", millis).unwrap_or(TIMEOUT);

    let compressions = [("gzip", true), ("none", false)];
    Some(OtlpSettings {
        url: endpoint(variables, protocol, is_named)?,
        protocol,
        headers: variables.otlp("HEADERS", headers).unwrap_or_default(),
        timeout: (!timeout.is_zero()).then_some(timeout),
        is_compressed: variables.otlp("COMPRESSION", one_of(&compressions)) == Some(true),
        tls: tls_options(variables),
    })
}

fn endpoint(variables: &mut Variables, protocol: Protocol, has_default: bool) -> Option<Uri> {
    let is_insecure = variables.otlp("INSECURE", one_of(&BOOLEANS)) == Some(true);
    let parse = |text: &str, is_base: bool| match protocol {
        Protocol::Grpc if text.contains("://") => url(text),
        Protocol::Grpc if is_insecure => url(&format!("http://{text}")),
        Protocol::Grpc => url(&format!("https://{text}")),
        _ if is_base => url(&format!("{}/v1/traces", text.trim_end_matches('/'))),
        _ => url(text),
    };

    let default = match protocol {
        Protocol::Grpc => "http://localhost:4317",
        Protocol::Protobuf | Protocol::Json => "http://localhost:4318/v1/traces",
    };
    let own = variables.parse("EXPORTER_OTLP_TRACES_ENDPOINT", |text| parse(text, false));
    own.or_else(|| variables.parse("EXPORTER_OTLP_ENDPOINT", |text| parse(text, true)))
        .or_else(|| has_default.then(|| Uri::from_static(default)))
}

fn tls_options(variables: &mut Variables) -> TlsOptions {
    let [roots, certificates, key] =
        ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|name| {
            variables.otlp(name, |path| match std::fs::File::open(path) {
                Ok(_) => Ok(PathBuf::from(path)),
                Err(error) => Err(format!("cannot read {path}: {error}")),
            })
        });
    if certificates.is_some() != key.is_some() {
        let problem = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and _CLIENT_KEY are ignored: each needs the other";
        variables.problems.push(problem.to_owned());
    }

    TlsOptions {
        roots: roots.map_or(Roots::System, Roots::File),
        identity: certificates
            .zip(key)
            .map(|(certificates, key)| Identity { certificates, key }),
        ..TlsOptions::default()
    }
}

struct Variables {
    /// The variables that are not used yet, without the prefix `OTEL_`.
    values: BTreeMap<String, String>,
    problems: Vec<String>,
}

impl Variables {
    /// The variable for traces, or else the one for all signals.
    fn otlp<T>(&mut self, setting: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
        let own = self.parse(&format!("EXPORTER_OTLP_TRACES_{setting}"), &parse);
        own.or_else(|| self.parse(&format!("EXPORTER_OTLP_{setting}"), &parse))
    }

    /// `None` if the variable is not set or invalid. The problem does not have the value, which may be a secret.
    fn parse<T>(&mut self, name: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
        let parsed = parse(&self.values.remove(name)?);
        if let Err(error) = &parsed {
            self.problems
                .push(format!("OTEL_{name} is ignored: {error}"));
        }
        parsed.ok()
    }
}

fn one_of<T: Copy>(words: &[(&str, T)]) -> impl Fn(&str) -> Result<T, String> {
    move |text| {
        let found = words
            .iter()
            .find(|(word, _)| word.eq_ignore_ascii_case(text));
        let names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        let expected = || format!("expected one of {}", names.join(", "));
        found.map(|(_, value)| *value).ok_or_else(expected)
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
            ("*ENDPOINT=http://a TRACES_EXPORTER=console,otlp", Some("http://a/v1/traces")),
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
        }
    }

    #[test]
    fn an_invalid_value_counts_as_not_set() {
        let settings = read(
            "*ENDPOINT=http://a *TRACES_ENDPOINT=b SDK_DISABLED=1 TRACES_EXPORTER=zipkin *PROTOCOL=udp *TIMEOUT=10s *INSECURE=1 \
             *COMPRESSION=gzip *TRACES_COMPRESSION=zstd *CERTIFICATE=/missing TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=x",
        );
        assert_eq!(
            (
                settings.problems.len(),
                settings.is_off,
                settings.sampling.ratio
            ),
            (9, false, 1.0)
        );

        let otlp = settings.otlp.unwrap();
        assert_eq!(otlp.url, "http://a/v1/traces");
        assert_eq!(
            (otlp.protocol, otlp.timeout, otlp.is_compressed),
            (Protocol::Protobuf, Some(TIMEOUT), true)
        );
        assert_eq!(
            read("*ENDPOINT=http://a *TIMEOUT=0").otlp.unwrap().timeout,
            None
        );
        assert!(read("*ENDPOINT=a").otlp.is_none());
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
