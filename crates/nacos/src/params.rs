//! Request parameters, and the translation of Nacos' names.

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};
use catena_app::module::verified_author;
use catena_config::{DocumentName, center::VerifiedAuthor};
use catena_middleware::{
    admit::body,
    error::Error,
    extract::{Query, form},
    validate::Violation,
};
use catena_text::boolean;
use http::{HeaderMap, request::Parts};

use crate::{
    access::Rights,
    config::Nacos,
    error::{ApiError, Result},
    groups::http_application,
};

/// The namespace with the documents of a tenant. `public` is the gateway's namespace.
pub(crate) fn namespace<'a>(public: &'a str, tenant: &'a str) -> &'a str {
    match tenant {
        "" | "public" => public,
        other => other,
    }
}

/// Parameters that change what a request of Nacos does, and are not supported. A request with one
/// is refused, because without the parameter it would do something else.
const UNSUPPORTED: [&str; 10] = [
    "beta",
    "clone",
    "delType",
    "encryptedDataKey",
    "export",
    "exportV2",
    "ids",
    "import",
    "search",
    "show",
];

/// The parameters of a request, from the query and a form in the body.
pub(super) struct Params {
    values: Query,
    headers: HeaderMap,
    pub(crate) rights: Rights,
    pub(crate) verified_author: Option<VerifiedAuthor>,
}

impl<S: Send + Sync> FromRequest<S> for Params {
    type Rejection = ApiError;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let (parts, body) = request.into_parts();
        Self::new(&parts, &body::read(body).await?)
    }
}

/// The error for a parameter or header that cannot be accepted.
pub(super) fn refused(name: &str, message: &str) -> ApiError {
    Error::invalid(vec![Violation::new(name, "supported", message)])
        .with_message(format!("{name} {message}"))
        .into()
}

impl Params {
    pub(crate) fn new(parts: &Parts, body: &[u8]) -> Result<Self> {
        let query = parts.uri.query().unwrap_or_default();
        let form = match body.is_empty() {
            true => "",
            false => form::text(&parts.headers, body)?,
        };
        let rights: Rights = parts.extensions.get().cloned().unwrap_or_default();
        Ok(Self {
            values: Query::parse(&format!("{query}&{form}"))?,
            headers: parts.headers.clone(),
            verified_author: rights
                .author()
                .or_else(|| verified_author(&parts.extensions)),
            rights,
        })
    }

    /// Takes an optional parameter out of the request. A blank one counts as missing.
    pub(super) fn take_optional(&mut self, name: &str) -> Option<String> {
        let text = self.values.text(name);
        text.filter(|text| !text.trim().is_empty())
    }

    /// Takes a required parameter out of the request. As in Nacos, it must not be blank, so that a
    /// script with an error does not publish an empty document.
    pub(super) fn take_required(&mut self, name: &'static str) -> Result<String> {
        self.take_optional(name).ok_or_else(|| {
            let missing = Violation::new(name, "required", "is required");
            Error::invalid(vec![missing]).into()
        })
    }

    /// Takes a parameter out of the request. Returns whether it is `true`, or another word for it,
    /// such as `True` or `1`.
    pub(super) fn take_flag(&mut self, name: &'static str) -> Result<bool> {
        Ok(self.take_boolean(name)?.unwrap_or(false))
    }

    /// Like [`take_flag`](Self::take_flag), but returns `None` if the parameter is missing.
    pub(super) fn take_boolean(&mut self, name: &'static str) -> Result<Option<bool>> {
        let value = self.take_optional(name).map(|text| boolean(&text));
        let value = value.transpose();
        value.map_err(|_invalid| refused(name, "must be true or false"))
    }

    /// A token or a condition of a publication, which clients send as a header or as a parameter.
    pub(super) fn condition(&mut self, name: &'static str) -> Result<Option<String>> {
        let not_text = |_error| refused(name, "must be text");
        let header = self.headers.get(name).map(|value| value.to_str());
        let header = header.transpose().map_err(not_text)?;
        let header = header.filter(|text| !text.trim().is_empty());
        let header = header.map(|text| text.trim().to_owned());
        match (header, self.take_optional(name)) {
            (Some(header), Some(param)) if header != param => Err(refused(
                name,
                "differs between the header and the parameter",
            )),
            (header, param) => Ok(header.or(param)),
        }
    }

    /// The document of a request. `tenant` is the name of the parameter for the namespace, which
    /// depends on the version of the API. Fails if the request has an unsupported parameter.
    pub(super) fn document(&mut self, nacos: &Nacos, tenant: &str) -> Result<DocumentName> {
        for name in UNSUPPORTED {
            let value = self.take_optional(name);
            if value.is_some_and(|value| boolean(&value) != Ok(false)) {
                return Err(refused(name, "is not supported here"));
            }
        }
        let doc = self.take_required("dataId")?;
        let group = self.take_required("group")?;
        let tenant = self.take_optional(tenant).unwrap_or_default();
        let name = nacos.document(&doc, &group, &tenant)?;
        self.rights.check_document(&name)?;
        Ok(name)
    }
}

impl Nacos {
    /// The document for a data id, a group and a tenant in an HTTP request.
    pub(super) fn document(&self, doc: &str, group: &str, tenant: &str) -> Result<DocumentName> {
        let ns = namespace(&self.public, tenant);
        Ok(DocumentName::new(ns, http_application(group), doc)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_required_parameter_must_not_be_blank() {
        let mut params = Params {
            values: Query::parse("content=&group=+%0A&dataId=+a+").unwrap(),
            headers: HeaderMap::new(),
            rights: Rights::All,
            verified_author: None,
        };
        for name in ["content", "group", "tenant"] {
            assert!(params.take_required(name).is_err(), "{name}");
        }
        assert_eq!(params.take_required("dataId").ok().as_deref(), Some(" a "));
    }
}
