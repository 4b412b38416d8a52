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
use serde::{Deserialize, Serialize};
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
pub(crate) type Outcome = Result<(String, u64), ExportError>;

/// The message with which an instance answers a failed export.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(transparent)]
#[error("{0}")]
pub(crate) struct ExportError(String);

/// An open file that has no name on the disk.
struct Export {
    file: Arc<File>,
    used_at: Instant,
}

struct Routes {
    saver: Arc<Saver>,
    exports: Mutex<BTreeMap<String, Export>>,
}

impl Routes {
    async fn save_export(&self, scope: Scope) -> anyhow::Result<(String, u64)> {
        let (manifest, path, _work) = self.saver.save(scope, false).await?;
        let name = format!("export-{}", manifest.created_ms);
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();

        let export = Export {
            file: Arc::new(file),
            used_at: Instant::now(),
        };
        self.exports.lock().insert(name.clone(), export);
        Ok((name, bytes))
    }

    /// The export or the scheduled backup with this name.
    fn open(&self, name: &str) -> Option<Arc<File>> {
        if let Some(export) = self.exports.lock().get_mut(name) {
            export.used_at = Instant::now();
            return Some(export.file.clone());
        }

        if !is_backup(name) {
            return None;
        }
        let path = self.saver.directory.path.join(name);
        File::open(path).ok().map(Arc::new)
    }

    async fn expire_exports(self: Arc<Self>) {
        loop {
            sleep(EXPORT_IDLE / 4).await;
            let mut exports = self.exports.lock();
            exports.retain(|_, export| export.used_at.elapsed() < EXPORT_IDLE);
        }
    }
}

/// Returns the routes, and the task that deletes old exports.
pub(super) fn router(saver: Arc<Saver>) -> (Router, impl Future<Output = ()> + Send) {
    let key = key(&saver.app);
    let routes = Arc::new(Routes {
        saver,
        exports: Mutex::default(),
    });

    let router = Router::new()
        .route(EXPORTS, post(export))
        .route("/v1/files/{name}/{offset}", get(part))
        .route_layer(from_fn_with_state(key, admit))
        .with_state(routes.clone());
    (router, routes.expire_exports())
}

async fn admit(State(key): State<SharedKey>, request: Request, next: Next) -> Result<Response> {
    let given = request.headers().get(KEY_HEADER).cloned();
    key.check_value(given.as_ref().map(|value| value.as_bytes()))
        .await?;
    Ok(next.run(request).await)
}

async fn export(State(routes): State<Arc<Routes>>, uri: Uri) -> Json<Outcome> {
    let scope = match uri.query() {
        Some("own") => Scope::Instance,
        _ => Scope::System,
    };
    let saved = routes.save_export(scope).await;
    Json(saved.map_err(|error| ExportError(format!("{error:#}"))))
}

async fn part(
    State(routes): State<Arc<Routes>>,
    Path((name, offset)): Path<(String, u64)>,
) -> Result<Vec<u8>> {
    if offset == 0 {
        catena_app::audit::note_change("backup-download", &name);
    }

    let file = routes
        .open(&name)
        .ok_or_else(|| Error::of(&reasons::NOT_FOUND))?;
    let read = blocking(move || {
        let rest = file.metadata()?.len().saturating_sub(offset);
        let mut part = vec![0; rest.min(PART_BYTES as u64) as usize];
        file.read_exact_at(&mut part, offset)?;
        Ok(part)
    });
    read.await
        .map_err(|error| Error::internal(error.to_string()))
}
