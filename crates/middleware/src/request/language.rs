//! The language of texts for people: the one that the client prefers, or else the default of the
//! process.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderMap, header};

use crate::request::RequestContext;

/// Whether the default of the process is English instead of Chinese.
static DEFAULT_IS_ENGLISH: AtomicBool = AtomicBool::new(false);

/// A language that all texts are available in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    /// The default, unless [`Language::set_default`] changes it.
    #[default]
    Chinese,
    /// `Accept-Language: en`.
    English,
}

impl Language {
    /// Sets the language of this process for requests that prefer none.
    pub fn set_default(language: Self) {
        DEFAULT_IS_ENGLISH.store(language == Self::English, Ordering::Relaxed);
    }

    /// The language of this process for requests that prefer none.
    pub fn of_process() -> Self {
        match DEFAULT_IS_ENGLISH.load(Ordering::Relaxed) {
            true => Self::English,
            false => Self::Chinese,
        }
    }

    /// The language of the current request.
    pub fn current() -> Self {
        RequestContext::current().map_or_else(Self::of_process, |context| context.language())
    }

    /// The language that `Accept-Language` prefers.
    pub fn of(headers: &HeaderMap) -> Self {
        let Some(accepted) = headers.get(header::ACCEPT_LANGUAGE) else {
            return Self::of_process();
        };

        let accepted = accepted.to_str().unwrap_or_default();
        let mut best = (0, Self::of_process());
        for range in accepted.split(',') {
            let (tag, parameters) = range.split_once(';').unwrap_or((range, ""));
            let primary = tag.trim().split('-').next().unwrap_or_default();
            let language = match primary.to_ascii_lowercase().as_str() {
                "zh" => Self::Chinese,
                "en" => Self::English,
                "*" => Self::of_process(),
                _ => continue,
            };
            let quality = quality(parameters);
            if quality > best.0 {
                best = (quality, language);
            }
        }
        best.1
    }

    /// The language tag, as in `Accept-Language`.
    pub fn tag(self) -> &'static str {
        match self {
            Self::Chinese => "zh",
            Self::English => "en",
        }
    }

    /// Selects one of two values.
    pub fn pick<T>(self, zh: T, en: T) -> T {
        match self {
            Self::Chinese => zh,
            Self::English => en,
        }
    }
}

/// The quality `q=0.8` in thousandths; 1000 if absent, 0 if malformed.
fn quality(parameters: &str) -> u32 {
    let Some(value) = parameters.trim().strip_prefix("q=") else {
        return 1000;
    };
    let value: f32 = value.trim().parse().unwrap_or(0.0);
    // Casts from float to integer saturate.
    (value.clamp(0.0, 1.0) * 1000.0) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_language_is_selected() {
        use Language::{Chinese, English};

        for (accepted, language) in [
            ("", Chinese),
            ("en", English),
            ("EN-gb", English),
            ("zh-CN,zh;q=0.9,en;q=0.8", Chinese),
            ("en;q=0.7, zh;q=0.2", English),
            ("fr, de;q=0.9", Chinese),
            ("fr, en;q=0.1", English),
            ("en;q=0", Chinese),
            ("en;q=nonsense", Chinese),
            ("*", Chinese),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_LANGUAGE, accepted.parse().unwrap());
            assert_eq!(Language::of(&headers), language, "{accepted:?}");
        }
    }
}
