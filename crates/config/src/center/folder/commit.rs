//! Commits a plan.
//!
//! Its transaction fails if any document has changed that the checks have read. If that is a document of the
//! folder, the apply ends, and names the author. After any other change, such as another team's apply, the
//! documents are checked again.

use super::{Apply, ApplyError, Plan, state::State};
use crate::{
    ConfigCenter, DocumentName, Error, Result,
    center::{
        config_center::StoredState,
        publish::{ATTEMPTS_MAX, pause},
    },
};

impl ConfigCenter {
    /// Stores all changes of a plan, or none. Returns the plan that was stored.
    pub async fn commit(&self, apply: &Apply, mut plan: Plan) -> Result<Plan, ApplyError> {
        for _ in 0..ATTEMPTS_MAX {
            if self.send_plan(apply, &mut plan).await? {
                return Ok(plan);
            }

            pause().await;
            // The transaction has also failed if an earlier attempt has succeeded, and lost its response.
            let state = self.read_state(apply).await.map_err(unknown_outcome)?;
            if self
                .is_committed(apply, &plan, &state)
                .await
                .map_err(unknown_outcome)?
            {
                return Ok(plan);
            }
            if let Some(change) = self.rival_change(apply, &plan.state, &state).await? {
                return Err(ApplyError::Conflict(change));
            }
            plan = self.plan_from(apply, state, plan.publication).await?;
        }
        let change = "other documents of these applications were changed again and again";
        Err(ApplyError::Conflict(change.to_owned()))
    }

    /// Returns whether the conditions of the transaction have held.
    async fn send_plan(&self, apply: &Apply, plan: &mut Plan) -> Result<bool, ApplyError> {
        let Some(txn) = plan.txn.take() else {
            return Ok(true);
        };
        self.check_writable(&apply.namespace).await?;
        for change in &plan.changes {
            self.complete_history(&change.name, &plan.state.stored(&change.name))
                .await?;
        }

        match self.send(txn).await {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            // The store can have lower limits than the default ones.
            Err(Error::Store(error)) if is_about_size(&error) => {
                let limit = format!(
                    "the store's --max-txn-ops or --max-request-bytes refuses it ({error})"
                );
                return Err(ApplyError::TooLarge(limit));
            }
            Err(Error::Store(error)) if error.is_transient() || error.is_unknown_outcome() => {
                return Err(ApplyError::UnknownOutcome(error));
            }
            Err(error) => return Err(error.into()),
        }

        for change in &plan.changes {
            if let Some(after) = change
                .content
                .as_ref()
                .and_then(|content| content.after.as_ref())
            {
                // The next change of the document repeats this step.
                let _apply_has_succeeded = self
                    .complete_history_after(&change.name, &after.content)
                    .await;
            }
        }
        Ok(true)
    }

    async fn is_committed(
        &self,
        apply: &Apply,
        plan: &Plan,
        now: &State,
    ) -> Result<bool, ApplyError> {
        let record = now.records.get(&apply.folder);
        if record.is_some_and(|record| record.publication == plan.publication) {
            return Ok(true);
        }

        // A later apply of the folder has replaced the record, but not the history.
        let mut changes = plan.changes.iter();
        match changes
            .find_map(|change| Some((&change.name, change.content.as_ref()?.after.as_ref()?)))
        {
            Some((name, version)) => Ok(self.is_published(name, &version.meta).await?),
            None => Ok(false),
        }
    }

    /// Describes a change of the folder's documents or of its record between two states.
    async fn rival_change(
        &self,
        apply: &Apply,
        before: &State,
        now: &State,
    ) -> Result<Option<String>> {
        let folder = &apply.folder;
        let [old, new] = [before, now].map(|state| state.records.get(folder));
        if let Some(new) = new
            && old.is_none_or(|old| old.publication != new.publication)
        {
            return Ok(Some(format!(
                "the folder {folder} was applied by {}",
                new.author
            )));
        }

        for name in before.names.intersection(&now.names) {
            let stored = now.stored(name);
            let [content_before, _, schema_before] = before.stored(name).revisions();
            let [content, _, schema] = stored.revisions();
            if content != content_before {
                return self.last_change(name, &stored).await.map(Some);
            }
            if schema != schema_before {
                return Ok(Some(format!(
                    "the schema of {} was changed",
                    name.in_namespace()
                )));
            }
        }
        Ok(None)
    }

    /// Says who has brought a document into its current state.
    pub(super) async fn last_change(
        &self,
        name: &DocumentName,
        stored: &StoredState,
    ) -> Result<String> {
        let document = name.in_namespace();
        if stored.content.is_none() {
            let deletions = self.deletions(name).await?;
            // A program that deletes the key itself leaves the metadata behind.
            let deletion = deletions.first().filter(|_| stored.meta.is_none());
            let author = deletion.map_or_else(|| stored.shown_author(), |last| last.shown_author());
            return Ok(format!("{document} was deleted by {author}"));
        }

        let author = stored.shown_author();
        Ok(match stored.version() {
            0 => format!("{document} was changed by {author}"),
            version => format!("version {version} of {document} was published by {author}"),
        })
    }
}

impl StoredState {
    /// The author of the current content, for display.
    pub(super) fn shown_author(&self) -> String {
        match self.entry().filter(|_| self.matching_meta().is_some()) {
            Some(entry) => entry.shown_author(),
            None => "a client of the store".to_owned(),
        }
    }
}

fn is_about_size(error: &catena_client::Error) -> bool {
    let message = error.to_string();
    [
        "too many operations",
        "request is too large",
        "larger than max",
    ]
    .iter()
    .any(|cause| message.contains(cause))
}

fn unknown_outcome(error: ApplyError) -> ApplyError {
    match error {
        ApplyError::Refused(refusal) => match refusal.error {
            Error::Store(error) => ApplyError::UnknownOutcome(error),
            other => other.into(),
        },
        other => other,
    }
}
