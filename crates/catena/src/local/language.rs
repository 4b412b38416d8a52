//! The language of error messages, from the locale.

use catena_app::Language;

/// The variables that set the locale of messages, strongest first, as in POSIX.
const LOCALE_VARIABLES: [&str; 3] = ["LC_ALL", "LC_MESSAGES", "LANG"];

/// Printed if neither the locale nor the user has selected a language.
pub(super) const HINT: &str = "Error messages are in Chinese, because no locale names a language; for English, add --language en";

/// Chinese for a Chinese locale, and English for any other. `C` and `POSIX` name no language.
pub(super) fn of_locale(variables: &[(String, String)]) -> Option<Language> {
    let (_, locale) = LOCALE_VARIABLES.iter().find_map(|wanted| {
        let mut variables = variables.iter();
        variables.find(|(name, text)| name == wanted && !text.is_empty())
    })?;
    let language = locale.split(['_', '-', '.', '@']).next()?;
    match language.to_ascii_lowercase().as_str() {
        "" | "c" | "posix" => None,
        "zh" => Some(Language::Chinese),
        _ => Some(Language::English),
    }
}
