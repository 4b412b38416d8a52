//! Parsers for the values of settings. Their errors say what is expected.
//!
//! Functions that return a `String` are for [`Key::parse`](super::Key::parse): they return the
//! usual spelling of the value.

use std::{
    collections::BTreeMap,
    net::{Ipv6Addr, SocketAddr},
    ops::RangeInclusive,
};

use catena_config::Keyring;
use catena_registry::{Endpoint, Layout, Scheme, WEIGHT_MAX};
pub use catena_terminal::arguments::exit_with_usage_error;
use catena_text::Url;
pub(crate) use catena_util::secrets::without_users;
pub use catena_util::secrets::{hidden, without_password, without_passwords};

use super::keys::CONFIG_KEY_VARIABLE;

/// The names of the layouts.
const LAYOUTS: [(&str, Layout); 5] = [
    ("native", Layout::Native),
    ("kratos", Layout::Kratos),
    ("grpc-naming", Layout::GrpcNaming),
    ("go-zero", Layout::GoZero),
    ("plain", Layout::Plain),
];

/// `true` or `false`.
pub fn boolean(text: &str) -> Result<String, String> {
    let value = catena_text::boolean(text).map_err(|error| error.to_string())?;
    Ok(value.to_string())
}

/// A duration above 0.
pub fn duration(text: &str) -> Result<String, String> {
    match catena_text::duration(text) {
        Ok(time) if !time.is_zero() => Ok(text.to_owned()),
        Ok(_) | Err(_) => Err("expected a duration above 0, with its unit, such as 3s".to_owned()),
    }
}

/// A duration from `min` to `max`, such as `1s` and `5m`.
pub fn duration_between(text: &str, min: &str, max: &str) -> Result<String, String> {
    let time = |text: &str| catena_text::duration(text).map_err(|error| error.to_string());
    match (time(min)?..=time(max)?).contains(&time(text)?) {
        true => Ok(text.to_owned()),
        false => Err(format!("expected {min} to {max}")),
    }
}

/// A whole number in a range. `what` names it, such as "a number of bytes".
pub fn number(text: &str, what: &str, range: RangeInclusive<u64>) -> Result<String, String> {
    within(catena_text::unsigned(text).ok(), what, range)
}

/// The weight of an instance. The default is 100, so `90%` is 90.
pub fn weight(text: &str) -> Result<u32, String> {
    match catena_text::weight(text).map(u32::try_from) {
        Ok(Ok(weight)) if weight <= WEIGHT_MAX => Ok(weight),
        _ => Err(format!("expected a whole number from 0 to {WEIGHT_MAX}")),
    }
}

/// A size in a range, such as `65536` or `2GiB`.
pub fn bytes(text: &str, range: RangeInclusive<u64>) -> Result<String, String> {
    within(catena_text::bytes(text).ok(), "a number of bytes", range)
}

/// A size in a range of MiB, such as `256` or `2GiB`.
pub fn mebibytes(text: &str, range: RangeInclusive<u64>) -> Result<String, String> {
    let with_unit = |_| catena_text::bytes(text).map(|bytes| bytes >> 20);
    let size = catena_text::unsigned(text).or_else(with_unit);
    within(size.ok(), "a number of MiB", range)
}

fn within(number: Option<u64>, what: &str, range: RangeInclusive<u64>) -> Result<String, String> {
    match number {
        Some(number) if range.contains(&number) => Ok(number.to_string()),
        Some(_) | None => {
            let (first, last) = range.into_inner();
            Err(format!("expected {what} from {first} to {last}"))
        }
    }
}

/// One of these words, in any letter case.
pub fn one_of(text: &str, words: &[&str]) -> Result<String, String> {
    let found = words.iter().find(|word| word.eq_ignore_ascii_case(text));
    found.map(|word| (*word).to_owned()).ok_or_else(|| {
        let (last, others) = words.split_last().unwrap_or((&"", &[]));
        format!("expected {} or {last}", others.join(", "))
    })
}

pub(super) fn log_level(text: &str) -> Result<String, String> {
    match text.eq_ignore_ascii_case("warning") {
        true => Ok("warn".to_owned()),
        false => one_of(text, &["debug", "info", "warn", "error"]),
    }
}

/// The path of a file that exists, or nothing. The file is not read, because it can be a pipe.
pub(super) fn file(path: &str) -> Result<String, String> {
    if !path.is_empty() {
        std::fs::metadata(path).map_err(|error| error.to_string())?;
    }
    Ok(path.to_owned())
}

/// An address to listen on, `host:port`. Without a host, it means all addresses of this machine.
pub fn listen_address(text: &str) -> Result<String, String> {
    let url = match text.rsplit_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        // An IPv6 address can be written without brackets.
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        Some(_) | None => text.to_owned(),
    };
    match url.parse() {
        Ok(Url::Http { host, port }) if host.is_empty() => Ok(format!("0.0.0.0:{port}")),
        Ok(url @ Url::Http { .. }) => Ok(url.address()),
        Ok(Url::Unix { .. }) | Err(_) => {
            Err("expected a host and a port, such as 127.0.0.1:8080".to_owned())
        }
    }
}

pub(super) fn advertised_address(text: &str) -> Result<String, String> {
    let address = text.parse::<SocketAddr>();
    let is_wildcard =
        address.is_ok_and(|address| address.ip().is_unspecified() || address.port() == 0);
    match text.is_empty() || (Endpoint::at(Scheme::Grpc, text).is_ok() && !is_wildcard) {
        true => Ok(text.to_owned()),
        false => Err(
            "expected a host and a port that callers can reach, such as 10.0.0.7:8080".to_owned(),
        ),
    }
}

/// The name of a namespace.
pub fn namespace(text: &str) -> Result<String, String> {
    let error = catena_registry::Error::BadName {
        what: "namespace",
        name: text.to_owned(),
    };
    match catena_config::is_valid_name(text) {
        true => Ok(text.to_owned()),
        false => Err(error.to_string()),
    }
}

/// Labels such as `track=canary,team=shop`.
pub fn labels(text: &str) -> Result<BTreeMap<String, String>, String> {
    let label = |label: &str| {
        let (name, value) = label.split_once('=')?;
        let [name, value] = [name, value].map(|text| catena_text::trim(text).to_owned());
        let is_valid = !name.is_empty() && !label.contains(char::is_control);
        is_valid.then_some((name, value))
    };

    let mut labels = BTreeMap::new();
    for text in catena_text::list(text) {
        let (name, value) =
            label(text).ok_or("expected names with values, such as track=canary,team=shop")?;
        if labels.insert(name.clone(), value).is_some() {
            return Err(format!("the label {name} is given twice"));
        }
    }
    Ok(labels)
}

/// Names of layouts, separated by commas. The native layout is always included.
pub fn layouts(text: &str) -> Result<Vec<Layout>, String> {
    let mut layouts = vec![Layout::Native];
    for name in catena_text::list(text) {
        let mut known = LAYOUTS.iter();
        let found = known.find(|(known, _)| known.eq_ignore_ascii_case(name));
        let (_, layout) = found.ok_or_else(|| {
            let known = LAYOUTS.map(|(known, _)| known).join(", ");
            format!("unknown layout {name:?}: expected some of {known}")
        })?;
        layouts.push(*layout);
    }
    layouts.sort();
    layouts.dedup();
    Ok(layouts)
}

/// The keys for sealed values in a file, followed by those in the variable `CATENA_CONFIG_KEY`. An
/// empty path counts as not set.
pub fn keyring(file: Option<&str>, variable: Option<&str>) -> Result<Keyring, String> {
    let file = file.map(catena_text::trim).filter(|path| !path.is_empty());
    let mut text = match file {
        Some(path) => catena_text::read_file(path)
            .map_err(|error| format!("cannot read the encryption keys in {path}: {error}"))?,
        None => String::new(),
    };
    // The variable comes last, so that the line numbers in errors are those of the file.
    text.push('\n');
    text.push_str(variable.unwrap_or_default());
    Keyring::parse(&text).map_err(|error| {
        let path = file.map_or_else(String::new, |path| format!("{path} and "));
        format!("invalid encryption keys in {path}{CONFIG_KEY_VARIABLE}: {error}")
    })
}
