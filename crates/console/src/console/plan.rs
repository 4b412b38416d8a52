//! [`Plan`]: a change that is ready to be shown or made.

use catena_middleware::{Error, Result};
use futures_util::future::BoxFuture;
use maud::{Html, html};

use crate::{errors::failure, language::t, view::notice};

/// A change that is ready to be shown or made.
pub struct Plan<'a> {
    /// What is changed, for the preview and the log.
    pub object: String,
    /// What the user confirms.
    pub preview: Html,
    /// A text that changes whenever the object does. It must not depend on a secret.
    pub state: String,
    /// Makes the change.
    pub run: BoxFuture<'a, Result<Outcome>>,
}

impl Plan<'_> {
    /// Puts a warning before the preview.
    pub(crate) fn warn(&mut self, text: &str) {
        self.preview = html! { (notice(text)) (self.preview) };
    }
}

/// The result of a change.
pub struct Outcome {
    /// For the log.
    pub summary: String,
    /// What the page shows instead of the summary.
    pub details: Option<Html>,
}

impl From<String> for Outcome {
    fn from(summary: String) -> Self {
        let details = None;
        Self { summary, details }
    }
}

pub(crate) fn changed() -> Error {
    let text = t(
        "this has changed in the meantime, so nothing was done; look at it again",
        "对象已被修改，操作未执行；请重新查看",
    );
    failure(409, text)
}
