//! [`Section`]: the pages that a built-in service adds to the console.

use std::sync::Arc;

use catena_app::{
    App,
    module::{Module, Parts},
};
use catena_middleware::Result;
use maud::Html;

use super::{Console, Plan};
use crate::{
    params::Params,
    user::User,
    view::{Action, Page},
};

/// An entry of the navigation, with its pages and its changes. A service adds it in `Module::add_parts`. It
/// appears nowhere while the service is turned off.
///
/// The console has checked that the user may read. Texts that can quote stored values must pass
/// [`User::quote`].
#[tonic::async_trait]
pub trait Section: Send + Sync {
    /// Its title in the navigation, in the language of the request.
    fn title(&self) -> &'static str;

    /// The names of its pages. The navigation links to the first one.
    fn pages(&self) -> &'static [&'static str];

    /// Renders one of its [`pages`](Self::pages).
    async fn page(
        &self,
        console: &Console,
        user: &User,
        name: &str,
        params: &Params,
    ) -> Result<Page>;

    /// The changes that its pages offer.
    fn actions(&self) -> &'static [Action] {
        &[]
    }

    /// Prepares one of its [`actions`](Self::actions). The console has checked that the user may make changes.
    /// It shows the preview, and records the change.
    async fn plan<'a>(
        &'a self,
        _console: &'a Console,
        _user: &'a User,
        action: &str,
        _params: &Params,
    ) -> Result<Plan<'a>> {
        Err(crate::errors::not_found(action))
    }

    /// What [`search`](Self::search) finds, such as "order", in the language of the request.
    fn search_subject(&self) -> Option<&'static str> {
        None
    }

    /// A card with its results for a text in the search box.
    async fn search(&self, _console: &Console, _text: &str) -> Option<Html> {
        None
    }

    /// The request that the API page offers first, such as `POST /notes`.
    fn first_request(&self) -> Option<&'static str> {
        None
    }

    /// Closes its connections, after the last request.
    async fn close(&self) {}
}

/// A section, and the service that has declared it.
pub(crate) struct Declared {
    pub(crate) module: &'static dyn Module,
    pub(crate) section: Arc<dyn Section>,
}

impl Declared {
    pub(crate) fn all(modules: &[&'static dyn Module], app: &App) -> Vec<Self> {
        let of_module = |&module| {
            Parts::of(module, app)
                .into_iter()
                .map(move |section| Self { module, section })
        };
        modules.iter().flat_map(of_module).collect()
    }
}
