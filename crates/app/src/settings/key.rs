//! [`Key`]: the definition of a setting.

use catena_terminal::arguments::BOOLEAN;

use super::parse;

/// The definition of a setting.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The name, such as `age-min`. In the table `user`, this setting is `--user-age-min`.
    pub name: &'static str,
    /// The placeholder for the value in the help text. `NAMES` and `URLS`, for example, mark a list.
    pub value: &'static str,
    /// The help text, without the default.
    pub help: &'static str,
    /// Whether configuration documents can change the setting.
    pub is_live: bool,
    /// Whether the setting exists only to be refused. Help texts and lists of settings leave it out.
    pub is_refused: bool,
    pub(crate) default: &'static str,
    pub(crate) parse: fn(&str) -> Result<String, String>,
    pub(crate) redact: fn(&str) -> String,
}

impl Key {
    /// A setting that takes any text, and is empty by default.
    pub const fn new(name: &'static str, value: &'static str, help: &'static str) -> Self {
        Self {
            name,
            value,
            help,
            is_live: false,
            is_refused: false,
            default: "",
            parse: |text| Ok(text.to_owned()),
            redact: str::to_owned,
        }
    }

    /// A setting that is true or false. Its flag needs no value.
    pub const fn boolean(name: &'static str, help: &'static str) -> Self {
        let key = Self::new(name, BOOLEAN, help);
        key.default("false").parse(parse::boolean)
    }

    /// A flag that must stop the start, also as a variable or in a file, where an unknown name could go
    /// unnoticed. `refuse` fails for every value that would change something, and names the replacement.
    #[doc(hidden)]
    pub const fn refused(name: &'static str, refuse: fn(&str) -> Result<String, String>) -> Self {
        let mut key = Self::new(name, BOOLEAN, "");
        key.is_refused = true;
        key.parse(refuse)
    }

    /// A duration above 0.
    pub const fn duration(name: &'static str, default: &'static str, help: &'static str) -> Self {
        let key = Self::new(name, "TIME", help);
        key.default(default).parse(parse::duration)
    }

    /// Sets the default.
    #[must_use]
    pub const fn default(mut self, text: &'static str) -> Self {
        self.default = text;
        self
    }

    /// Sets the function that checks a value, and returns its usual spelling. Its error says what
    /// is expected.
    #[must_use]
    pub const fn parse(mut self, parse: fn(&str) -> Result<String, String>) -> Self {
        self.parse = parse;
        self
    }

    /// Sets the function that hides the secret in a value, before the value is printed.
    #[must_use]
    pub const fn redact(mut self, redact: fn(&str) -> String) -> Self {
        self.redact = redact;
        self
    }

    /// Lets configuration documents change the setting. A document overrides the file, and a flag
    /// or a variable overrides the document.
    #[must_use]
    pub const fn live(mut self) -> Self {
        self.is_live = true;
        self
    }
}
