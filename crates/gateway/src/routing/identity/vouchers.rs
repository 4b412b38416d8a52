//! [`Vouchers`]: the headers that only `auth-request` may set.
//!
//! An instance that trusts `x-customer` on one route trusts it on all routes, and the gateway cannot know
//! which routes reach the same instances. So it removes such a header from the requests of every route,
//! unless the route lists the header in `pass-headers`.

use std::{borrow::Cow, collections::HashSet, sync::Arc};

use catena_middleware::headers::remove_named;
use http::{HeaderMap, HeaderName};

use crate::routing::RouteSettings;

/// An upstream verifies these itself, and its other routes need the client's.
const CREDENTIALS: [&str; 2] = ["authorization", "cookie"];

/// The name under which an upstream may read a header. Some frameworks read `_` and `.` as `-`, and a
/// `grpc` route removes `grpc-metadata-`.
fn plain_name(name: &str) -> Cow<'_, str> {
    const PREFIX: &str = "grpc-metadata-";

    if name.contains(['_', '.']) {
        let name = name.replace(['_', '.'], "-");
        return name.trim_start_matches(PREFIX).to_owned().into();
    }
    name.trim_start_matches(PREFIX).into()
}

/// The [`plain_name`] of each header that a route vouches for.
pub(in crate::routing) struct Vouchers(HashSet<String>);

impl Vouchers {
    /// `None` if no `auth-request` sets a header.
    pub(in crate::routing) fn of<'a>(
        routes: impl IntoIterator<Item = &'a RouteSettings>,
    ) -> Option<Arc<Self>> {
        let names: HashSet<String> = routes
            .into_iter()
            .filter_map(RouteSettings::auth_request)
            .flat_map(|request| &request.headers)
            .map(|name| plain_name(name.as_str()).into_owned())
            .filter(|name| !CREDENTIALS.contains(&name.as_str()))
            .collect();
        (!names.is_empty()).then(|| Arc::new(Self(names)))
    }

    /// Whether an upstream may read a header of this name as a verified one.
    pub(in crate::routing) fn contains(&self, name: &str) -> bool {
        self.0.contains(&*plain_name(name))
    }

    /// Removes the verified headers from what a client has sent, except those with the names in `passed`.
    pub(in crate::routing) fn remove_from(&self, headers: &mut HeaderMap, passed: &[HeaderName]) {
        remove_named(headers, |name| {
            self.contains(name) && !passed.iter().any(|passed| passed == name)
        });
    }
}
