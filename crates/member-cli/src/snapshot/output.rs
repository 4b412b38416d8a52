//! The output formats of `etcdutl`.

/// A value of `--write-out`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Simple,
    Json,
    Table,
    Fields,
}

/// A value of `--write-out` that `etcdutl` does not have.
#[derive(Debug, thiserror::Error)]
#[error("{0} not supported as output format")]
pub(super) struct UnsupportedFormat(String);

impl Format {
    pub(super) fn from_name(name: &str) -> Result<Self, UnsupportedFormat> {
        Ok(match name {
            "simple" => Self::Simple,
            "json" => Self::Json,
            "table" => Self::Table,
            "fields" => Self::Fields,
            _ => return Err(UnsupportedFormat(name.to_owned())),
        })
    }
}
