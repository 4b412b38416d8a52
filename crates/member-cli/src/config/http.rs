//! The flags of the HTTP endpoints.

use catena_server::HttpConfig;

use super::values::FlagValues;

/// Converts the flags. The error is a message for the user.
pub(super) fn settings(values: &FlagValues) -> Result<HttpConfig, String> {
    let mut config = HttpConfig::default();
    config.json_gateway = values.bool("enable-grpc-gateway");
    config.allowed_origins = allow_list(values.text("cors"), origin).map_err(|entry| {
        format!("invalid origin {entry:?} in --cors: expected * or scheme://host[:port]")
    })?;
    config.allows_any_page = values.is_set("cors") && values.text("cors").contains('*');
    config.allowed_hosts = allow_list(values.text("host-whitelist"), host)
        .map_err(|entry| format!("invalid host {entry:?} in --host-whitelist: expected * or a name or address without a port"))?;
    Ok(config)
}

/// Parses entries that are separated by commas. The list is empty if one of them is `*`. The error
/// is the first invalid entry.
fn allow_list(text: &str, parse: fn(&str) -> Option<&str>) -> Result<Vec<String>, &str> {
    let entries = text.split(',').map(str::trim);
    let entries: Vec<_> = entries.filter(|entry| !entry.is_empty()).collect();
    if entries.contains(&"*") {
        return Ok(Vec::new());
    }
    let parsed = entries.into_iter().map(|entry| parse(entry).ok_or(entry));
    parsed.map(|entry| entry.map(str::to_owned)).collect()
}

/// An origin as browsers send it: without a path, and without the default port.
fn origin(entry: &str) -> Option<&str> {
    let origin = entry.strip_suffix('/').unwrap_or(entry);
    let (scheme, authority) = origin.split_once("://")?;
    if scheme.is_empty() || authority.is_empty() || authority.contains(['/', '*', ' ']) {
        return None;
    }
    let without_port = match scheme {
        "http" => origin.strip_suffix(":80"),
        "https" => origin.strip_suffix(":443"),
        _ => None,
    };
    without_port.or(Some(origin))
}

/// A host name or an address. One colon would start a port; IPv6 addresses have more.
fn host(entry: &str) -> Option<&str> {
    let in_brackets = entry
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let host = in_brackets.unwrap_or(entry);
    let is_valid = host.matches(':').count() != 1 && !host.contains(['/', '*', ' ', '[']);
    is_valid.then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_written_as_browsers_send_them() {
        let origins = allow_list("https://a.example:443, http://b.example:8080/", origin);
        assert_eq!(
            origins.unwrap(),
            ["https://a.example", "http://b.example:8080"]
        );
        for invalid in ["a.example", "https://", "https://*.example", "http://a/b"] {
            assert_eq!(allow_list(invalid, origin), Err(invalid));
        }
    }

    #[test]
    fn hosts_have_no_port() {
        let hosts = allow_list("localhost,[::1],fe80::1", host);
        assert_eq!(hosts.unwrap(), ["localhost", "::1", "fe80::1"]);
        for invalid in ["localhost:2379", "[::1]:2379", "http://a", "*.example"] {
            assert_eq!(allow_list(invalid, host), Err(invalid));
        }
    }

    #[test]
    fn star_and_empty_text_allow_everything() {
        for text in ["", "*", "localhost, *"] {
            assert_eq!(allow_list(text, host), Ok(Vec::new()));
        }
    }
}
