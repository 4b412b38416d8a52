//! [`Page`]: the content that a frame surrounds.

use catena_middleware::Error;
use maud::Html;

use super::problem;
use crate::language::t;

/// The content that the frame of the console surrounds.
pub struct Page {
    pub(crate) title: String,
    pub(crate) content: Html,
    pub(crate) status: u16,
    /// Whether the script reads it again and again.
    pub(crate) is_live: bool,
}

impl Page {
    /// A page that is read again every few seconds.
    pub fn new(title: &str, content: Html) -> Self {
        Self {
            title: title.to_owned(),
            content,
            status: 200,
            is_live: true,
        }
    }

    /// For a page that is expensive, or that does not change.
    pub(crate) fn once(self) -> Self {
        Self {
            is_live: false,
            ..self
        }
    }

    pub(crate) fn of_error(error: &Error) -> Self {
        Self {
            status: error.code(),
            is_live: error.code() != 400,
            ..Self::new(
                t("This page cannot be shown", "无法显示此页面"),
                problem(error),
            )
        }
    }
}
