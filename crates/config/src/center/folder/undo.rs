//! Reverts the last apply of a folder. The earlier content is published again, as in a rollback.

use bytes::Bytes;
use catena_client::{pb::KeyValueView, request};

use super::{
    ApplyError,
    plan::Intent,
    record::{Earlier, Step, claims_of},
    state::State,
};
use crate::{
    ConfigCenter, DocumentName, Error, Format, Result,
    center::edit::{Edit, NewContent, Update},
    documents::{KeyKind, sha256},
};

impl ConfigCenter {
    pub(super) async fn undo(&self, folder: &str, state: &State) -> Result<Intent, ApplyError> {
        let last = state
            .records
            .get(folder)
            .and_then(|record| record.last.as_ref());
        let last = last.ok_or_else(|| ApplyError::NothingToUndo(folder.to_owned()))?;
        let mut intent = Intent {
            claims: claims_of(&state.records),
            ..Intent::default()
        };

        for name in &state.names {
            let key = name.in_namespace();
            let stored = state.stored(name);
            if let Some(claim) = intent
                .claims
                .get(&key)
                .filter(|claim| claim.folder != folder)
            {
                let change = format!("the folder {} has taken over {key}", claim.folder);
                return Err(ApplyError::ChangedSince(change));
            }

            let content = last.contents.get(&key);
            if content.is_some_and(|step| !step.has_led_to(stored.content.as_ref())) {
                return Err(ApplyError::ChangedSince(
                    self.last_change(name, &stored).await?,
                ));
            }
            let schema = last.schemas.get(&key);
            if schema.is_some_and(|step| !step.has_led_to(stored.schema.as_ref())) {
                return Err(ApplyError::ChangedSince(format!(
                    "the schema of {key} was changed"
                )));
            }

            intent.edits.push(Edit {
                name: name.clone(),
                stored,
                content: self.earlier_content(name, content).await?,
                schema: self.earlier_schema(name, schema).await?,
            });
        }

        for (document, earlier) in &last.claims {
            // Another folder may have taken over a document that the apply has not changed.
            if intent
                .claims
                .get(document)
                .is_some_and(|claim| claim.folder != folder)
            {
                continue;
            }
            match earlier {
                Some(claim) => intent.claims.insert(document.clone(), claim.clone()),
                None => intent.claims.remove(document),
            };
        }
        Ok(intent)
    }

    async fn earlier_content(
        &self,
        name: &DocumentName,
        step: Option<&Step>,
    ) -> Result<Update<NewContent>> {
        let (bytes, format) = match step.map(|step| step.before) {
            None => return Ok(Update::Keep),
            Some(Earlier::Absent) => return Ok(Update::Delete),
            Some(Earlier::Version(version)) => {
                let earlier = self.version(name, version).await?;
                (earlier.content, earlier.meta.format)
            }
            Some(Earlier::Saved) => {
                let format = Format::of_file(name.doc()).unwrap_or(Format::Text);
                (self.replaced(name, KeyKind::Document).await?, format)
            }
        };
        Ok(Update::Set(NewContent {
            bytes,
            format: Some(format),
            was_published: true,
        }))
    }

    async fn earlier_schema(
        &self,
        name: &DocumentName,
        step: Option<&Step>,
    ) -> Result<Update<Bytes>> {
        Ok(match step.map(|step| step.before) {
            None => Update::Keep,
            Some(Earlier::Absent) => Update::Delete,
            Some(_) => Update::Set(self.replaced(name, KeyKind::Schema).await?),
        })
    }

    async fn replaced(&self, name: &DocumentName, kind: KeyKind) -> Result<Bytes> {
        let key = name.replaced_key(kind);
        let response = self.kv.range(request::get(key.clone())).await?;
        let value = response.kvs.first().map(|kv| kv.value());
        value.ok_or(Error::Absent {
            what: "key",
            name: key,
        })
    }
}

impl Step {
    /// Whether a key is as the apply has left it.
    pub(super) fn has_led_to(&self, current: Option<&KeyValueView>) -> bool {
        self.after == current.map(|kv| sha256(&kv.value))
    }
}
