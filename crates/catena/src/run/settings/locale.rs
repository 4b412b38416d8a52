//! The language of error messages, from the locale.

use catena_app::{
    Language,
    module::{Source, Values},
};

/// The variables that set the locale of messages, strongest first, as in POSIX.
const LOCALE_VARIABLES: [&str; 3] = ["LC_ALL", "LC_MESSAGES", "LANG"];

/// Sets `language` to Chinese if the locale is Chinese. A file, a variable or a flag that is read
/// afterwards overrides it.
pub(crate) fn apply_locale(values: &mut Values, variables: &[(String, String)]) {
    let strongest = LOCALE_VARIABLES.iter().find_map(|wanted| {
        let mut variables = variables.iter();
        variables.find(|(name, text)| name == wanted && !text.is_empty())
    });
    let Some((variable, locale)) = strongest else {
        return;
    };

    let chinese = Language::Chinese.tag();
    let language = locale.split(['_', '-', '.', '@']).next();
    if language.is_some_and(|language| language.eq_ignore_ascii_case(chinese)) {
        values.set("language", chinese, Source::File, variable);
    }
}
