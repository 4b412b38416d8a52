//! Replaces `servers.rs` in builds without the feature `database-servers`.

use super::{OpenError, pools::Pools};

pub(super) async fn open_mysql(_url: &str) -> Result<Pools, OpenError> {
    Err(not_included("MySQL and MariaDB"))
}

pub(super) async fn open_postgres(_url: &str) -> Result<Pools, OpenError> {
    Err(not_included("PostgreSQL"))
}

fn not_included(database: &str) -> OpenError {
    let text = format!(
        "this program was built without {database}; build it with `--features database-servers`"
    );
    OpenError::configuration(text)
}
