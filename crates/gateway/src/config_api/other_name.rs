//! Redirects requests for `catena-mesh` to `mesh`, and likewise for other built-in services.
//!
//! Serving them directly would bypass the access rules for the paths of the main name.

use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use catena_config::AppName;
use catena_nacos::error::Result;

use super::router::{Api, PREFIX};

pub(super) async fn redirect(
    State(api): State<Api>,
    request: Request,
    next: Next,
) -> Result<Response> {
    let target = request.uri().path_and_query().map_or("", |it| it.as_str());
    let path = request
        .uri()
        .path()
        .strip_prefix(PREFIX)
        .unwrap_or_default();

    let segments = Vec::from_iter(path.split('/'));
    if let [ns, app, rest @ ..] = &segments[..]
        && let Ok(name) = AppName::new(ns, app)
        && let doc = rest
            .first()
            .copied()
            .filter(|doc| name.document(doc).is_ok())
        && let main = api.center.resolve(&name, doc).await?
        && main != name
    {
        let prefix = |app: &str| format!("{PREFIX}{ns}/{app}");
        let location = target.replacen(&prefix(app), &prefix(main.app()), 1);
        let mut response = Redirect::permanent(&location).into_response();
        *response.body_mut() =
            format!("nothing was done: repeat the request at {location}\n").into();
        return Ok(response);
    }
    Ok(next.run(request).await)
}
