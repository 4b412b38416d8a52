//! Writing and deleting single keys. `sources::protected` says which ones.

use catena_client::{
    pb::{PutRequest, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_middleware::{Error, Result};
use maud::html;
use tonic::Code;

use super::{Plan, changed, edit::Edit};
use crate::{
    console::Console,
    errors::{failure, not_found, unavailable},
    language::t,
    params::Params,
    secrets::hide,
    sources::protected::{check_key, check_value},
    timeouts::part,
    user::User,
    view::{diff, notice},
};

pub(super) async fn plan<'a>(
    console: &'a Console,
    user: &User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let (store, deletes) = (&console.store, action == "delete-key");
    let key = check_key(params.bytes("key"))?.to_owned();
    let stored = store.values(user)?.get(key.clone()).await?;
    let (revision, lease) = stored
        .as_ref()
        .map_or((0, 0), |kv| (kv.mod_revision, kv.lease));
    let before = check_value(stored.as_ref().map_or(&[], |kv| &kv.value))?;
    let edit = Edit::read(
        store.values(user)?,
        &key,
        (revision, before),
        params,
        "value",
    )
    .await?;
    let (after, operation) = match deletes {
        true if revision == 0 => return Err(not_found(&key)),
        true => (String::new(), request::delete(key.clone()).op()),
        false => {
            let after = edit.text()?;
            let put = PutRequest {
                ignore_lease: lease != 0,
                ..request::put(key.clone(), after.clone())
            };
            (after, put.op())
        }
    };

    for value in [before, check_value(after.as_bytes())?] {
        store.check_no_instance(&key, value, lease).await?;
    }

    // No key has this revision, so the store only checks the permission.
    part(write(console, &key, -1, operation.clone())).await?;
    let preview = html! {
        @if deletes {
            (notice(t("The console cannot restore a deleted key.", "控制台无法恢复已删除的键。")))
        } @else if lease != 0 {
            (notice(t("The key keeps its lease, and is deleted when the lease ends.", "此键保留其租约，租约到期时会被删除。")))
        }
        (diff(&hide(before), &hide(&after)))
    };

    edit.explain(Ok(Plan {
        object: key.clone(),
        preview,
        state: revision.to_string(),
        run: Box::pin(async move {
            let written = write(console, &key, revision, operation).await?;
            Ok(format!("revision {}", written.ok_or_else(changed)?).into())
        }),
    }))
}

/// Returns the store's new revision; `None` if the key does not have the expected one.
async fn write(
    console: &Console,
    key: &str,
    expected: i64,
    operation: RequestOp,
) -> Result<Option<i64>> {
    let txn = TxnRequest {
        compare: vec![request::modified_at(key.to_owned(), expected)],
        success: vec![operation],
        failure: Vec::new(),
    };
    let response = console.app.kv().txn(txn).await;
    let response = response.map_err(store_error)?;
    let revision = response.header.map_or(0, |header| header.revision);
    Ok(response.succeeded.then_some(revision))
}

fn store_error(error: catena_client::Error) -> Error {
    let text = t(
        "the console's user in the store may not write this key. Give that user a second role: \
         `catena etcdctl role add console-keys`, `role grant-permission console-keys readwrite PREFIX --prefix`, \
         `user grant-role USER console-keys`",
        "控制台在存储中的用户无权写入此键。请为该用户添加第二个角色：\
         `catena etcdctl role add console-keys`、`role grant-permission console-keys readwrite PREFIX --prefix`、\
         `user grant-role USER console-keys`",
    );
    match error.code() {
        Code::PermissionDenied => failure(403, text),
        _ => unavailable(error),
    }
}
