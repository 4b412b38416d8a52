//! [`Plan`]: a change that is ready to be shown or made.

use catena_middleware::{Error, Result};
use futures_util::future::BoxFuture;
use maud::{Markup, html};

use crate::{errors::failure, language::t, view::notice};

pub(super) struct Plan<'a> {
    /// What is changed, for the preview and the log.
    pub(super) object: String,
    pub(super) preview: Markup,
    /// A text that changes whenever the object does. It must not depend on a secret.
    pub(super) state: String,
    /// Makes the change.
    pub(super) run: BoxFuture<'a, Result<Outcome>>,
}

impl Plan<'_> {
    /// Puts a warning before the preview.
    pub(super) fn warn(&mut self, text: &str) {
        self.preview = html! { (notice(text)) (self.preview) };
    }
}

pub(super) struct Outcome {
    /// For the log.
    pub(super) summary: String,
    /// What the page shows instead of the summary.
    pub(super) details: Option<Markup>,
}

impl From<String> for Outcome {
    fn from(summary: String) -> Self {
        let details = None;
        Self { summary, details }
    }
}

pub(super) fn changed() -> Error {
    let text = t(
        "this has changed in the meantime, so nothing was done; look at it again",
        "对象已被修改，操作未执行；请重新查看",
    );
    failure(409, text)
}
