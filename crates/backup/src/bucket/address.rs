//! [`Address`]: the URL of a bucket.

use std::{fmt, path::PathBuf, str::FromStr};

use percent_encoding::percent_decode_str;
use url::{Url, form_urlencoded};

const FORM: &str = "expected s3://KEY:SECRET@BUCKET/PREFIX?region=NAME&endpoint=URL, where only BUCKET is required";

/// A bucket, and how to reach it. No error and no output has its secret.
#[derive(Clone)]
#[cfg_attr(
    not(feature = "s3"),
    expect(dead_code, reason = "only the client reads some fields")
)]
pub(crate) struct Address {
    pub(super) bucket: String,
    /// Empty, or with a slash at its end.
    pub(super) prefix: String,
    pub(super) credentials: Option<(String, String)>,
    pub(super) region: Option<String>,
    /// `None` for Amazon S3.
    pub(super) endpoint: Option<Url>,
    /// Whether the name of the bucket goes into the host of `endpoint`, instead of the path.
    pub(super) is_virtual_host: bool,
    pub(super) ca_file: Option<PathBuf>,
}

impl Address {
    /// Hides the credentials, also in a text that is no valid URL.
    pub(crate) fn redact(text: &str) -> String {
        match text.is_empty() || text.parse::<Self>().is_ok() {
            true => catena_text::without_user(text),
            false => "***".to_owned(),
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match (name, value) {
            ("region", _) if is_plain(value) => self.region = Some(value.to_owned()),
            ("endpoint", _) => {
                let url = Url::parse(value).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
                self.endpoint = Some(url.ok_or("the endpoint must begin with https:// or http://")?);
            }
            ("virtual-host", "true") => self.is_virtual_host = true,
            ("ca-file", _) => self.ca_file = Some(value.into()),
            _ => return Err("the parameters of a bucket are region=NAME, endpoint=URL, ca-file=FILE and virtual-host=true".to_owned()),
        }
        Ok(())
    }
}

fn is_plain(name: &str) -> bool {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    !name.trim_matches('.').is_empty() && name.chars().all(is_allowed)
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if cfg!(not(feature = "s3")) {
            return Err(super::NOT_BUILT.to_owned());
        }
        let parts = catena_text::trim(text).split_once("://");
        let (_, mut rest) = parts
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"))
            .ok_or(FORM)?;
        let mut credentials = None;
        // A secret can have slashes, which a parser of URLs would take for the path.
        if let Some((user, place)) = rest.rsplit_once('@') {
            let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
            let (key, secret) = user.split_once(':').ok_or(FORM)?;
            (credentials, rest) = (Some((decode(key), decode(secret))), place);
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        if !path.split('/').all(is_plain) {
            return Err(format!(
                "{FORM}; BUCKET and PREFIX can have letters, digits, `-`, `_` and `.`"
            ));
        }
        let path = format!("{path}/");
        let (bucket, prefix) = path.split_once('/').ok_or(FORM)?;
        let mut address = Self {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            credentials,
            region: None,
            endpoint: None,
            is_virtual_host: false,
            ca_file: None,
        };
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            address.set(&name, &value)?;
        }
        Ok(address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}
