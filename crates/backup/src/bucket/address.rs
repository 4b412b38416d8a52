//! [`Address`]: the URL of a bucket.

use std::{fmt, path::PathBuf, str::FromStr};

use percent_encoding::percent_decode_str;
use url::{Url, form_urlencoded};

const FORM: &str = "expected s3://KEY:SECRET@BUCKET/PREFIX?region=NAME&endpoint=URL, where only \
                    BUCKET is required";

/// Why a text is not the URL of a bucket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("{}", super::NOT_BUILT)]
    NotBuilt,
    #[error("{FORM}")]
    Form,
    #[error("{FORM}; BUCKET and PREFIX can have letters, digits, `-`, `_` and `.`")]
    Name,
    #[error("the endpoint must begin with https:// or http://")]
    Endpoint,
    #[error(
        "the parameters of a bucket are region=NAME, endpoint=URL, ca-file=FILE, \
         virtual-host=true, instance-role=true, and sse=AES256 or sse=aws:kms"
    )]
    Parameter,
    #[error("instance-role=true has no effect with KEY:SECRET@: remove one of them")]
    KeysAndRole,
}

/// A bucket, and how to reach it. No error and no output has its secret.
#[derive(Clone)]
pub(crate) struct Address {
    pub(super) bucket: String,
    /// Empty, or with a slash at its end.
    pub(super) prefix: String,
    pub(super) credentials: Option<(String, String)>,
    /// Whether the metadata service of the machine may be asked for credentials.
    pub(super) uses_instance_role: bool,
    pub(super) region: Option<String>,
    /// `None` for Amazon S3.
    pub(super) endpoint: Option<Url>,
    /// Whether the name of the bucket goes into the host of `endpoint`, instead of the path.
    pub(super) is_virtual_host: bool,
    pub(super) ca_file: Option<PathBuf>,
    /// The encryption that uploads ask the server for, as the policies of some buckets require.
    pub(super) server_encryption: Option<String>,
}

impl Address {
    /// Hides the credentials, also in a text that is no valid URL.
    pub(crate) fn redact(text: &str) -> String {
        if text.is_empty() || text.parse::<Self>().is_ok() {
            catena_text::without_user(text)
        } else {
            "***".to_owned()
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), AddressError> {
        match (name, value) {
            ("region", _) if is_plain(value) => self.region = Some(value.to_owned()),
            ("endpoint", _) => {
                let url = Url::parse(value)
                    .ok()
                    .filter(|url| ["http", "https"].contains(&url.scheme()));
                self.endpoint = Some(url.ok_or(AddressError::Endpoint)?);
            }
            ("virtual-host", "true" | "false") => self.is_virtual_host = value == "true",
            ("instance-role", "true" | "false") => self.uses_instance_role = value == "true",
            ("sse", "AES256" | "aws:kms") => self.server_encryption = Some(value.to_owned()),
            ("ca-file", _) => self.ca_file = Some(value.into()),
            _ => return Err(AddressError::Parameter),
        }
        Ok(())
    }
}

fn is_plain(name: &str) -> bool {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    !name.trim_matches('.').is_empty() && name.chars().all(is_allowed)
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        if cfg!(not(feature = "s3")) {
            return Err(AddressError::NotBuilt);
        }

        let parts = catena_text::trim(text).split_once("://");
        let (_, mut rest) = parts
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"))
            .ok_or(AddressError::Form)?;

        let mut credentials = None;
        // A secret can have slashes, which a parser of URLs would take for the path.
        if let Some((user, place)) = rest.rsplit_once('@') {
            let decode = |text| {
                percent_decode_str(catena_text::trim(text))
                    .decode_utf8_lossy()
                    .into_owned()
            };
            let (key, secret) = user.split_once(':').ok_or(AddressError::Form)?;
            credentials = Some((decode(key), decode(secret)));
            rest = place;
        }

        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        if !path.split('/').all(is_plain) {
            return Err(AddressError::Name);
        }

        let path = format!("{path}/");
        let (bucket, prefix) = path.split_once('/').ok_or(AddressError::Form)?;
        let mut address = Self {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            credentials,
            uses_instance_role: false,
            region: None,
            endpoint: None,
            is_virtual_host: false,
            ca_file: None,
            server_encryption: None,
        };

        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            address.set(&name, &value)?;
        }
        if address.uses_instance_role && address.credentials.is_some() {
            return Err(AddressError::KeysAndRole);
        }
        Ok(address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}
