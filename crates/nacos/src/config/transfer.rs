//! Exporting and importing [archives](crate::archive) over HTTP.

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_config::{Error as ConfigError, ExpectedVersion};
use catena_middleware::error::Error;
use catena_util::task::spawn_blocking;
use http::header;
use serde_json::json;

use super::Nacos;
use crate::{
    archive::{self, Document},
    error::Result,
    params::{Params, refused, tenant_namespace},
};

pub(super) async fn export(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let found = nacos.read_all(&nacos.select(&mut params).await?).await?;
    let documents = Vec::from_iter(
        found
            .into_iter()
            .map(|it| Document::new(it.name, it.version, it.attributes)),
    );
    let written = spawn_blocking(move || archive::write(&documents, &nacos.modules)).await;

    let headers = [
        (header::CONTENT_TYPE, "application/zip"),
        (
            header::CONTENT_DISPOSITION,
            "attachment;filename=nacos_config_export.zip",
        ),
    ];
    Ok((
        headers,
        written.map_err(Error::internal)?.map_err(Error::internal)?,
    )
        .into_response())
}

/// As in Nacos, the policy `ABORT` skips all documents after the first that exists.
pub(super) async fn import(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let tenant = params
        .take_any(&["namespace", "namespaceId", "tenant"])
        .unwrap_or_default();
    let (namespace, modules) = (
        tenant_namespace(&nacos.public, &tenant)?.to_owned(),
        nacos.modules.clone(),
    );
    params.rights.check_documents(&namespace)?;

    let (expected, aborts) = match params
        .take_optional("policy")
        .map(|it| it.to_ascii_uppercase())
        .as_deref()
    {
        None | Some("ABORT") => (ExpectedVersion::Absent, true),
        Some("SKIP") => (ExpectedVersion::Absent, false),
        Some("OVERWRITE") => (ExpectedVersion::Any, false),
        Some(_) => return Err(refused("policy", "must be ABORT, SKIP or OVERWRITE")),
    };

    let file = params
        .form
        .take_file()
        .ok_or_else(|| refused("file", "is required"))?;
    let read =
        spawn_blocking(move || archive::read(std::io::Cursor::new(file), &namespace, &modules))
            .await
            .map_err(Error::internal)?;
    let (documents, others) =
        read.map_err(|error| refused("file", &format!("is no archive of Nacos: {error}")))?;

    let (mut published, mut skipped, mut failed, mut has_aborted) =
        (0, Vec::new(), Vec::new(), false);
    for Document {
        name,
        change,
        attributes,
    } in documents
    {
        let mut item = json!({"dataId": name.doc(), "group": nacos.group(&name)});
        if has_aborted {
            skipped.push(item);
            continue;
        }

        let center = nacos
            .center
            .acting_as(params.verified_author.clone())
            .for_other_programs(attributes);
        match center.publish(&name, change, expected).await {
            Ok(_) => published += 1,
            Err(error @ ConfigError::Store(_)) => return Err(error.into()),
            Err(ConfigError::Conflict { .. }) if !aborts => skipped.push(item),
            Err(error) => {
                has_aborted = matches!(error, ConfigError::Conflict { .. });
                item["message"] = error.to_string().into();
                failed.push(item);
            }
        }
    }

    let mut result = json!({"succCount": published, "skipCount": skipped.len(), "unrecognizedCount": others.len()});
    let others = others
        .iter()
        .map(|text| json!({"itemName": text}))
        .collect();
    for (name, items) in [
        ("skipData", skipped),
        ("failData", failed),
        ("unrecognizedData", others),
    ] {
        if !items.is_empty() {
            result[name] = items.into();
        }
    }
    Ok(params.version.report("import success", result))
}
