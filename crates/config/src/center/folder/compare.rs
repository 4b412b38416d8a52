//! Compares the files of a folder with the store.

use std::collections::BTreeSet;

use super::{
    ApplyError, Files, FolderDocument,
    plan::Intent,
    record::{Claim, claims_of},
    state::State,
};
use crate::{
    DocumentName, Format,
    center::{
        config_center::StoredState,
        edit::{Edit, NewContent, Update},
    },
};

/// The most documents that one note names.
const LISTED_MAX: usize = 10;

/// The edits that bring the store to the files of the folder with this name.
pub(super) fn compare(folder: &str, files: &Files, state: &State) -> Result<Intent, ApplyError> {
    check_selection(files, state)?;
    let mut intent = Intent {
        claims: claims_of(&state.records),
        ..Intent::default()
    };
    for name in &state.names {
        let stored = state.stored(name);
        match files.documents.get(name) {
            Some(document) => intent.add_file(folder, files, name, document, stored)?,
            None => intent.add_leftover(files, name, stored),
        }
    }

    let unowned = state.neighbours().map(DocumentName::in_namespace);
    let mut unowned = unowned.filter(|name| !intent.claims.contains_key(name));
    let listed: Vec<_> = unowned.by_ref().take(LISTED_MAX).collect();
    if !listed.is_empty() {
        let more = unowned.next().map_or("", |_| ", and more");
        intent
            .notes
            .push(format!("in no folder: {}{more}", listed.join(", ")));
    }
    Ok(intent)
}

/// Refuses a folder that is empty or mistyped, so that it prunes nothing.
fn check_selection(files: &Files, state: &State) -> Result<(), ApplyError> {
    let concerned: BTreeSet<_> = state.names.iter().map(|name| name.app().app()).collect();
    if let Some(unknown) = files
        .only
        .iter()
        .find(|app| !concerned.contains(app.as_str()))
    {
        return Err(ApplyError::UnknownApplication(unknown.clone()));
    }
    if files.documents.is_empty() && files.only.is_empty() {
        return Err(ApplyError::Empty);
    }
    if !files.prune {
        return Ok(());
    }

    let present: BTreeSet<_> = files.documents.keys().map(DocumentName::app).collect();
    let mut gone = concerned;
    for application in &present {
        gone.remove(application.app());
    }
    for application in present {
        if let Some(old) = catena_text::suggestion(application.app(), gone.iter().copied())
            && !state.has_application(application)
        {
            return Err(ApplyError::SimilarApplication {
                old: old.to_owned(),
                new: application.app().to_owned(),
            });
        }
    }
    Ok(())
}

impl Intent {
    fn add_file(
        &mut self,
        folder: &str,
        files: &Files,
        name: &DocumentName,
        document: &FolderDocument,
        stored: StoredState,
    ) -> Result<(), ApplyError> {
        let key = name.in_namespace();
        let claim = self.claims.get(&key);
        // A claim ends with its document.
        let other_owner = claim.filter(|claim| claim.folder != folder && stored.content.is_some());
        let has_applied_schema = stored.schema.is_some()
            && claim.is_some_and(|claim| claim.folder == folder && claim.has_schema);

        let content = if has_content(name, &stored, document) {
            Update::Keep
        } else {
            Update::Set(NewContent {
                bytes: document.content.clone(),
                format: document.format,
                was_published: false,
            })
        };
        let schema = match (&document.schema, stored.schema_bytes()) {
            (Some(new), Some(old)) if is_same_text(new, old) => Update::Keep,
            (Some(new), _) => Update::Set(new.clone()),
            (None, _) if has_applied_schema && files.prune => Update::Delete,
            (None, _) => Update::Keep,
        };
        let is_unchanged = matches!((&content, &schema), (Update::Keep, Update::Keep));

        if let Some(Claim { folder: owner, .. }) = other_owner.filter(|_| !files.take_over) {
            if !is_unchanged {
                return Err(ApplyError::OtherOwner {
                    document: key,
                    owner: owner.clone(),
                });
            }
            self.notes.push(format!(
                "{key} is unchanged, and stays with the folder {owner}"
            ));
            self.unchanged += 1;
            return Ok(());
        }

        let keeps_old_schema = has_applied_schema && document.schema.is_none() && !files.prune;
        if keeps_old_schema {
            self.notes.push(format!(
                "the schema of {key} is no longer in the folder; --prune deletes it"
            ));
        }
        let claim = Claim {
            folder: folder.to_owned(),
            has_schema: document.schema.is_some() || keeps_old_schema,
        };
        self.claims.insert(key, claim);

        if is_unchanged {
            self.unchanged += 1;
        } else {
            self.edits.push(Edit {
                name: name.clone(),
                stored,
                content,
                schema,
            });
        }
        Ok(())
    }

    /// Adds a document that the folder owns, but no longer has.
    fn add_leftover(&mut self, files: &Files, name: &DocumentName, stored: StoredState) {
        let key = name.in_namespace();
        if stored.content.is_some() && !files.prune {
            self.notes.push(format!(
                "{key} is no longer in the folder; --prune deletes it"
            ));
            return;
        }

        let has_schema = self
            .claims
            .remove(&key)
            .is_some_and(|claim| claim.has_schema);
        if stored.content.is_some() {
            let deletes_schema = has_schema && stored.schema.is_some();
            self.edits.push(Edit {
                name: name.clone(),
                stored,
                content: Update::Delete,
                schema: if deletes_schema {
                    Update::Delete
                } else {
                    Update::Keep
                },
            });
        }
    }
}

fn has_content(name: &DocumentName, stored: &StoredState, document: &FolderDocument) -> bool {
    let Some(current) = &stored.content else {
        return false;
    };
    let is_identical = current.value == document.content;
    if is_identical && document.format.is_none() {
        return true;
    }

    let format = stored.meta_or_default(name, &current.value).format;
    document.format.is_none_or(|declared| declared == format)
        && (is_identical
            || (format != Format::Text && is_same_text(&current.value, &document.content)))
}

/// Whether two files differ at most in a byte-order mark and their line endings, which depend on the checkout.
fn is_same_text(first: &[u8], second: &[u8]) -> bool {
    match (catena_text::decode(first), catena_text::decode(second)) {
        (Ok(first), Ok(second)) => first == second,
        _ => first == second,
    }
}
