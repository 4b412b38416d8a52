//! The routes of the backup service. All need its key, also without authentication.
//!
//! | route | answer |
//! |---|---|
//! | `POST /v1/exports` | saves a backup outside the schedule, and returns an [`Outcome`] |
//! | `POST /v1/exports?own` | the same, without the databases of other instances |
//! | `GET /v1/files/NAME/OFFSET` | a part of a scheduled backup, or of an export |

use std::{
    collections::BTreeMap,
    fs::File,
    os::unix::fs::FileExt,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{
    Json, Router,
    extract::{Path, Request, State},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::{get, post},
};
use catena_app::{Error, Result, module::SharedKey, reasons};
use http::Uri;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::module::{KEY_HEADER, Saver, Scope, key};
use crate::{blocking, names::is_backup};

pub(crate) const EXPORTS: &str = "/v1/exports";
pub(super) const OWN_EXPORTS: &str = "/v1/exports?own";

/// The largest part of a file. It takes 8 s at 1 Mbit/s.
pub(super) const PART_BYTES: usize = 1 << 20;

/// An export is deleted when nobody has read it for this long.
const EXPORT_IDLE: Duration = Duration::from_secs(60);

/// The name and the size of an export, or why it has failed.
pub(super) type Outcome = Result<(String, u64), String>;

struct Routes {
    saver: Arc<Saver>,
    /// Open files that have no name on the disk, with the time of their last use.
    exports: Mutex<BTreeMap<String, (Arc<File>, Instant)>>,
}

/// Returns the routes, and the task that deletes old exports.
pub(super) fn router(saver: Arc<Saver>) -> (Router, impl Future<Output = ()> + Send) {
    let (key, exports) = (key(&saver.app), Mutex::default());
    let routes = Arc::new(Routes { saver, exports });
    let router = Router::new()
        .route(EXPORTS, post(export))
        .route("/v1/files/{name}/{offset}", get(part))
        .route_layer(from_fn_with_state(key, admit))
        .with_state(routes.clone());
    let expiry = async move {
        loop {
            sleep(EXPORT_IDLE / 4).await;
            routes
                .exports
                .lock()
                .retain(|_, it| it.1.elapsed() < EXPORT_IDLE);
        }
    };
    (router, expiry)
}

async fn admit(State(key): State<SharedKey>, request: Request, next: Next) -> Result<Response> {
    let given = request.headers().get(KEY_HEADER).cloned();
    key.check_value(given.as_ref().map(|it| it.as_bytes()))
        .await?;
    Ok(next.run(request).await)
}

async fn export(State(routes): State<Arc<Routes>>, uri: Uri) -> Json<Outcome> {
    let scope = match uri.query() {
        Some("own") => Scope::Instance,
        _ => Scope::System,
    };
    let saved = async {
        let (manifest, path, _work) = routes.saver.save(scope, false).await?;
        let (name, file) = (format!("export-{}", manifest.created_ms), File::open(path)?);
        let bytes = file.metadata()?.len();
        routes
            .exports
            .lock()
            .insert(name.clone(), (Arc::new(file), Instant::now()));
        anyhow::Ok((name, bytes))
    };
    Json(saved.await.map_err(|error| format!("{error:#}")))
}

async fn part(
    State(routes): State<Arc<Routes>>,
    Path((name, offset)): Path<(String, u64)>,
) -> Result<Vec<u8>> {
    if offset == 0 {
        catena_app::audit::note_change("backup-download", &name);
    }
    let export = routes.exports.lock().get_mut(&name).map(|(file, used)| {
        *used = Instant::now();
        file.clone()
    });
    let scheduled = || {
        let path = is_backup(&name).then(|| routes.saver.directory.path.join(&name))?;
        File::open(path).ok().map(Arc::new)
    };
    let file = export.or_else(scheduled);
    let file = file.ok_or_else(|| Error::of(&reasons::NOT_FOUND))?;
    let read = blocking(move || {
        let rest = file.metadata()?.len().saturating_sub(offset);
        let mut part = vec![0; rest.min(PART_BYTES as u64) as usize];
        file.read_exact_at(&mut part, offset)?;
        Ok(part)
    });
    read.await
        .map_err(|error| Error::internal(error.to_string()))
}
