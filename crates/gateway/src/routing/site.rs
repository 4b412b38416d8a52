//! [`Site`]: the pages for errors, and the maintenance of a host.

use std::{path::PathBuf, sync::Arc, time::Duration};

use catena_middleware::{
    Error, Reason, RequestContext, Result, client_address::known_client,
    gateway_request::ErrorPages,
};
use http::{Request, StatusCode};

use super::{RouteSettings, files::accepts_html, read_page, reply::Reply, settings::Target};
use crate::web::{MAINTENANCE_PAGE, SiteSettings};

static MAINTENANCE: Reason = Reason::new(
    503,
    "MAINTENANCE",
    "网站正在维护",
    "the site is under maintenance",
);

const RETRY_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Site {
    pub(super) settings: SiteSettings,
    /// The value of `--gateway-folders`.
    pub(super) folders: Vec<PathBuf>,
}

impl Site {
    /// Lets a browser get the pages. Other clients keep the errors in JSON.
    pub(super) fn offer_pages<B>(self: &Arc<Self>, request: &Request<B>) {
        if accepts_html(request.headers()) {
            RequestContext::at_gateway(|request| request.set_error_pages(self.clone()));
        }
    }

    /// Fails during maintenance.
    pub(super) fn check_open<B>(&self, request: &Request<B>) -> Result<()> {
        let exempt = &self.settings.maintenance_exempt;
        let is_exempt = |client| exempt.iter().any(|network| network.contains(client));
        if self.settings.maintenance && !known_client(request.extensions()).is_some_and(is_exempt) {
            return Err(Error::of(&MAINTENANCE).with_retry_after(RETRY_AFTER));
        }
        Ok(())
    }

    /// Fails if a page takes the place of a route's empty error.
    pub(super) fn check_fixed_error<B>(
        &self,
        route: &RouteSettings,
        request: &Request<B>,
    ) -> Result<()> {
        if let Target::Reply(Reply::Text(status, body)) = &route.target
            && !status.is_success()
            && body.is_empty()
            && accepts_html(request.headers())
            && self.page(*status).is_some()
        {
            return Err(Error::new(
                status.as_u16(),
                "FIXED_STATUS",
                status.to_string(),
            ));
        }
        Ok(())
    }
}

impl ErrorPages for Site {
    fn page(&self, status: StatusCode) -> Option<Vec<u8>> {
        let is_maintenance = self.settings.maintenance && status == StatusCode::SERVICE_UNAVAILABLE;
        let class = if status.is_server_error() {
            "5xx"
        } else {
            "4xx"
        };
        let keys = is_maintenance
            .then_some(MAINTENANCE_PAGE)
            .into_iter()
            .chain([status.as_str(), class]);

        // A file that cannot be read is reported as an obstacle.
        keys.filter_map(|key| self.settings.error_pages.get(key))
            .find_map(|path| read_page(&self.folders, path).ok())
    }
}
