//! Request parameters, and the translation of Nacos' names.

use std::str::FromStr;

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};
use bytes::Bytes;
use catena_app::module::verified_author;
use catena_config::{DocumentName, center::VerifiedAuthor};
use catena_middleware::{admit::body, error::Error, validate::Violation};
use catena_text::boolean;
use http::{HeaderMap, request::Parts};

use crate::{
    access::Rights,
    config::Nacos,
    error::{ApiError, Result},
    form::Form,
    groups::{application, group},
    namespaces::PUBLIC,
    version::Version,
};

/// The namespace that a scope or the console names. `public` is the gateway's namespace.
pub fn namespace<'a>(public: &'a str, tenant: &'a str) -> &'a str {
    match tenant {
        "" | "public" => public,
        other => other,
    }
}

/// The namespace with the documents of a request's tenant. `public` is the gateway's namespace.
pub(crate) fn tenant_namespace<'a>(public: &'a str, tenant: &'a str) -> Result<&'a str> {
    let namespace = namespace(public, tenant);
    refuse_second_name(public, tenant, namespace)?;
    Ok(namespace)
}

/// Fails if a request reaches the gateway's namespace by a name other than `public`. Clients expect
/// each name to have its own documents and instances.
pub(crate) fn refuse_second_name(public: &str, name: &str, namespace: &str) -> Result<()> {
    if namespace != public || ["", PUBLIC].contains(&name) {
        return Ok(());
    }
    let message = format!(
        "the namespace {name} is the gateway's own, which clients of Nacos must call {PUBLIC}: \
         use {PUBLIC}, or another namespace"
    );
    Err(Error::new(400, "BAD_NAME", message).into())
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
    pub(crate) form: Form,
    pub(crate) version: Version,
    headers: HeaderMap,
    pub(crate) rights: Rights,
    pub(crate) verified_author: Option<VerifiedAuthor>,
}

impl<S: Send + Sync> FromRequest<S> for Params {
    type Rejection = ApiError;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let (parts, body) = request.into_parts();
        Self::new(&parts, body::read(body).await?).await
    }
}

/// The error for a parameter or header that cannot be accepted.
pub(super) fn refused(name: &str, message: &str) -> ApiError {
    Error::invalid(vec![Violation::new(name, "supported", message)])
        .with_message(format!("{name} {message}"))
        .into()
}

impl Params {
    pub(crate) async fn new(parts: &Parts, body: Bytes) -> Result<Self> {
        let rights: Rights = parts.extensions.get().cloned().unwrap_or_default();
        Ok(Self {
            form: Form::parse(parts, body).await?,
            version: Version::of(parts.uri.path()),
            headers: parts.headers.clone(),
            verified_author: rights
                .author()
                .or_else(|| verified_author(&parts.extensions)),
            rights,
        })
    }

    /// Takes an optional parameter out of the request. A blank one counts as missing.
    pub(super) fn take_optional(&mut self, name: &str) -> Option<String> {
        let text = self.form.take(name);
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

    /// Takes a parameter that has several names.
    pub(super) fn take_any(&mut self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.take_optional(name))
    }

    pub(super) fn take_number<T: FromStr>(&mut self, name: &str) -> Result<Option<T>> {
        let number = self
            .take_optional(name)
            .map(|text| text.trim().parse())
            .transpose();
        number.map_err(|_invalid| {
            refused(
                name,
                "must be a number that is neither negative nor too large",
            )
        })
    }

    /// The namespace of a request for documents, as the client has written it.
    pub(super) fn take_tenant(&mut self) -> String {
        let name = if self.version == Version::V1 {
            "tenant"
        } else {
            "namespaceId"
        };
        self.take_optional(name).unwrap_or_default()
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

    /// The document of a request. Fails if the request has an unsupported parameter.
    pub(super) fn document(&mut self, nacos: &Nacos) -> Result<DocumentName> {
        for name in UNSUPPORTED {
            let value = self.take_optional(name);
            if value.is_some_and(|value| boolean(&value) != Ok(false)) {
                return Err(refused(name, "is not supported here"));
            }
        }
        let doc = self.take_required("dataId")?;
        let group = self.take_required(self.version.name("group", "groupName"))?;
        let name = nacos.document(&doc, &group, &self.take_tenant())?;
        self.rights.check_documents(name.app().ns())?;
        Ok(name)
    }
}

impl Nacos {
    /// The document for a data id, a group and a tenant.
    pub(crate) fn document(&self, doc: &str, group: &str, tenant: &str) -> Result<DocumentName> {
        let namespace = tenant_namespace(&self.public, tenant)?;
        let application = application(group, &self.modules);
        Ok(DocumentName::new(namespace, &application, doc)?)
    }

    /// The group with which a request reaches a document.
    pub(super) fn group<'a>(&self, name: &'a DocumentName) -> &'a str {
        let application = name.app().app();
        group(application, &self.modules).unwrap_or(application)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn params(query: &str, charset: &str, body: &'static str) -> Option<Params> {
        let kind = format!("application/x-www-form-urlencoded;charset={charset}");
        let request = Request::post(format!("/?{query}"))
            .header("content-type", kind)
            .body(());
        Params::new(&request.unwrap().into_parts().0, body.into())
            .await
            .ok()
    }

    #[tokio::test]
    async fn forms_are_in_utf8_or_else_in_their_charset() {
        for (query, charset, body, expected) in [
            ("", "GBK", "a=%B2%E8+1", Some("茶 1")),
            ("", "GBK", "a=%E8%8C%B6", Some("茶")),
            ("", "UTF-8", "a=%B2%E8", None),
            ("", "GBK", "a=100%", None),
            ("a=1", "UTF-8", "a=1", Some("1")),
            ("a=2", "UTF-8", "a=1", None),
        ] {
            let value = params(query, charset, body)
                .await
                .and_then(|mut it| it.take_optional("a"));
            assert_eq!(value.as_deref(), expected, "{body}");
        }
    }

    #[test]
    fn the_namespace_of_the_gateway_has_only_the_name_public() {
        for (own, tenant, expected) in [
            ("default", "", Some("default")),
            ("default", "public", Some("default")),
            ("default", "default", None),
            ("default", "dev", Some("dev")),
            ("public", "public", Some("public")),
            ("public", "default", Some("default")),
        ] {
            assert_eq!(
                tenant_namespace(own, tenant).ok(),
                expected,
                "{own} {tenant}"
            );
        }
    }

    #[tokio::test]
    async fn a_required_parameter_must_not_be_blank() {
        let mut params = params("content=&group=+%0A&dataId=+a+", "", "")
            .await
            .unwrap();
        for name in ["content", "group", "tenant"] {
            assert!(params.take_required(name).is_err(), "{name}");
        }
        assert_eq!(params.take_required("dataId").ok().as_deref(), Some(" a "));
    }
}
