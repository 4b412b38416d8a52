//! The language of a request.

use catena_middleware::Language;
use http::{HeaderMap, header};

use crate::cookies::cookie;

tokio::task_local! {
    static IS_CHINESE: bool;
}

/// Whether the user has chosen Chinese, or else whether the browser prefers it.
pub(crate) fn of(headers: &HeaderMap) -> bool {
    match cookie(headers, "catena_language") {
        Some(chosen) => chosen == "zh",
        None => {
            headers.contains_key(header::ACCEPT_LANGUAGE) && Language::of(headers).pick(true, false)
        }
    }
}

pub(crate) fn scope<F: Future>(is_chinese: bool, work: F) -> impl Future<Output = F::Output> {
    IS_CHINESE.scope(is_chinese, work)
}

/// A text in the language of the current request.
pub fn t(english: &'static str, chinese: &'static str) -> &'static str {
    match IS_CHINESE.try_with(|it| *it) {
        Ok(true) => chinese,
        _ => english,
    }
}
