//! The language of texts for people: the one that the client prefers, or else the default of the
//! process.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderMap, header};

use crate::request::RequestContext;

/// Whether the default of the process is Chinese instead of English.
static DEFAULT_IS_CHINESE: AtomicBool = AtomicBool::new(false);

/// A language that all texts are available in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    /// `Accept-Language: zh`.
    Chinese,
    /// The default, unless [`Language::set_default`] changes it.
    #[default]
    English,
}

impl Language {
    /// Sets the language of this process for requests that prefer none.
    pub fn set_default(language: Self) {
        DEFAULT_IS_CHINESE.store(language == Self::Chinese, Ordering::Relaxed);
    }

    /// The language of this process for requests that prefer none.
    pub fn of_process() -> Self {
        if DEFAULT_IS_CHINESE.load(Ordering::Relaxed) {
            Self::Chinese
        } else {
            Self::English
        }
    }

    /// The language of the current request.
    pub fn current() -> Self {
        RequestContext::current().map_or_else(Self::of_process, |context| context.language())
    }

    /// The language that `Accept-Language` prefers, or else the language of this process.
    pub fn of(headers: &HeaderMap) -> Self {
        Self::requested(headers).unwrap_or_else(Self::of_process)
    }

    /// The language that `Accept-Language` prefers. `None` if the header accepts neither language,
    /// or prefers `*`.
    pub(crate) fn requested(headers: &HeaderMap) -> Option<Self> {
        let accepted = headers.get(header::ACCEPT_LANGUAGE)?.to_str().ok()?;
        let mut best = (0, None);
        for range in accepted.split(',') {
            let (tag, parameters) = range.split_once(';').unwrap_or((range, ""));
            let primary = tag.trim().split('-').next().unwrap_or_default();
            let language = match primary.to_ascii_lowercase().as_str() {
                "zh" => Some(Self::Chinese),
                "en" => Some(Self::English),
                "*" => None,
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
            ("", None),
            ("en", Some(English)),
            ("ZH-tw", Some(Chinese)),
            ("zh-CN,zh;q=0.9,en;q=0.8", Some(Chinese)),
            ("en;q=0.7, zh;q=0.2", Some(English)),
            ("fr, de;q=0.9", None),
            ("fr, zh;q=0.1", Some(Chinese)),
            ("zh;q=0", None),
            ("zh;q=nonsense", None),
            ("*", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_LANGUAGE, accepted.parse().unwrap());
            assert_eq!(Language::requested(&headers), language, "{accepted:?}");
        }
    }

    #[test]
    fn the_default_is_english() {
        assert_eq!(Language::of(&HeaderMap::new()), Language::English);
    }
}
