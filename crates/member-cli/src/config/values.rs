//! The values of etcd's flags, each with its source.

use std::{collections::BTreeMap, time::Duration};

use catena_text::{MemberUrl, Url};

use super::{
    flags::{self, Flag, Support},
    notice::Notice,
    syntax,
};

/// A value and its source.
#[derive(Clone, Debug)]
struct FlagValue {
    text: String,
    /// The source as the user wrote it: `--name`, `ETCD_NAME`, or a key of the configuration file.
    origin: String,
}

/// The values of all flags, with the table's defaults for those that were not set. Each value is
/// validated when it is set, and stored in its canonical form.
#[derive(Clone, Debug, Default)]
pub struct FlagValues {
    given: BTreeMap<&'static str, FlagValue>,
    /// Whether the values come from a configuration file. One of etcd's checks does not apply then.
    pub(crate) from_file: bool,
    /// Messages to log once logging has started.
    pub notices: Vec<Notice>,
}

impl FlagValues {
    /// Sets a flag under its current name, replacing an earlier value. The error says what is wrong
    /// with `text`.
    pub(crate) fn set(
        &mut self,
        flag: &'static Flag,
        text: &str,
        origin: &str,
    ) -> Result<(), String> {
        let target = match flag.support {
            Support::Renamed(name) => {
                self.notices.push(Notice::Renamed {
                    flag: flag.name,
                    current: format!("--{name}"),
                });
                flags::find(name).expect("a flag is renamed to one in the table")
            }
            Support::FeatureGate(name) => {
                let current = format!("--feature-gates={name}=true");
                self.notices.push(Notice::Renamed {
                    flag: flag.name,
                    current,
                });
                flag
            }
            Support::Removed => {
                self.notices.push(Notice::Removed { flag: flag.name });
                flag
            }
            Support::Full | Support::NoEffect(_) | Support::Unsupported(_) => flag,
        };

        if let Some(warning) = flags::deprecation(flag.name) {
            self.notices.push(Notice::Deprecated { warning });
        }

        let (text, origin) = (target.kind.parse(text)?, origin.to_owned());
        self.given.insert(target.name, FlagValue { text, origin });
        Ok(())
    }

    /// Sets a flag to a valid text, unless it has a value.
    pub(crate) fn set_default(&mut self, name: &'static str, text: &str, origin: &str) {
        if !self.is_set(name) || self.text(name).is_empty() {
            let value = FlagValue {
                text: text.to_owned(),
                origin: origin.to_owned(),
            };
            self.given.insert(name, value);
        }
    }

    /// Whether the flag was set, even to its default.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The source of the flag's value, if it was set.
    pub fn origin(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(|given| given.origin.as_str())
    }

    /// The value as text.
    pub fn text(&self, name: &str) -> &str {
        match self.given.get(name) {
            Some(given) => &given.text,
            None => {
                flags::find(name)
                    .expect("callers name flags of the table")
                    .default
            }
        }
    }

    /// Whether the value differs from the default in meaning, not only in spelling.
    pub(crate) fn differs_from_default(&self, flag: &Flag) -> bool {
        let text = self.text(flag.name);
        match flag.kind {
            syntax::ValueKind::Duration => {
                catena_text::nanoseconds(text) != catena_text::nanoseconds(flag.default)
            }
            // All other values are stored in a canonical form.
            _ => text != flag.default,
        }
    }

    /// The values that were set, as a command line.
    pub(crate) fn as_flags(&self) -> Vec<String> {
        let given = self.given.iter();
        given
            .filter(|(name, _)| flags::find(name).is_some())
            .map(|(name, given)| format!("--{name}={}", given.text))
            .collect()
    }

    /// The value of a boolean flag.
    pub(crate) fn bool(&self, name: &str) -> bool {
        catena_text::boolean(self.text(name)).expect("checked when it was set")
    }

    /// The value of a signed integer flag.
    pub(crate) fn int(&self, name: &str) -> i64 {
        syntax::parse_int(self.text(name)).expect("checked when it was set")
    }

    /// The value of an unsigned integer flag.
    pub(crate) fn uint(&self, name: &str) -> u64 {
        syntax::parse_uint(self.text(name)).expect("checked when it was set")
    }

    /// The value of a duration flag; negative durations are zero.
    pub(crate) fn duration(&self, name: &str) -> Duration {
        syntax::parse_duration(self.text(name)).expect("checked when it was set")
    }

    /// The value of a flag with a list of URLs.
    pub(crate) fn urls(&self, name: &str) -> Vec<MemberUrl> {
        match self.text(name) {
            "" => Vec::new(),
            text => syntax::parse_urls(text).expect("checked when it was set"),
        }
    }

    /// The addresses of those URLs of a flag that use TLS, or of those that do not.
    pub(crate) fn sockets(&self, name: &str, is_tls: bool) -> Vec<Url> {
        let urls = self.urls(name).into_iter();
        let urls = urls.filter(|url| url.is_tls == is_tls);
        urls.map(|url| url.socket).collect()
    }
}
