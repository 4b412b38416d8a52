//! [`NamedUser`]: the user for whom a method of Catena's own services acts.
//!
//! An annotation ignores either the query or the body. A request whose field `user` were ignored
//! would act for its sender instead, and spend the wrong person's money. So this field counts in
//! the path, the query and the body, and all three must agree.

use std::collections::BTreeSet;

use catena_middleware::{
    Language,
    error::{Error, Result},
    extract::{
        json::{self, Value as Json},
        parse_pairs,
    },
    validate::Violation,
};
use prost_reflect::{FieldDescriptor, Kind, MethodDescriptor};

use super::encoder::Encoder;

const USER: &str = "user";

/// The field `user` of a method's request, if the method is Catena's own.
pub(crate) fn user_field(method: &MethodDescriptor) -> Option<FieldDescriptor> {
    let is_own = method.full_name().starts_with("catena.") && !method.is_client_streaming();
    let field = method.input().get_field_by_name(USER);
    field.filter(|field| is_own && field.kind() == Kind::String && !field.is_list())
}

pub(super) struct NamedUser {
    field: FieldDescriptor,
    /// The names in the path and the query.
    names: BTreeSet<String>,
}

impl NamedUser {
    pub(super) fn new(
        field: FieldDescriptor,
        path: &[(String, String)],
        query: &str,
    ) -> Result<Self> {
        let pairs = parse_pairs(query)?.into_iter().chain(path.iter().cloned());
        let names = pairs.filter_map(|(name, text)| (name == USER).then_some(text));
        let names = names.collect();
        Ok(Self { field, names })
    }

    /// Appends the field. Fails if the request names two users.
    pub(super) fn encode(&self, body: &[u8], encoder: &mut Encoder<'_, '_>) -> Result<()> {
        let mut names = self.names.clone();
        if !body.iter().all(u8::is_ascii_whitespace)
            && let Json::Object(mut values) = json::parse(body)?
        {
            match values.remove(USER) {
                Some(Json::Text(name)) => names.extend([name]),
                Some(Json::Null) | None => {}
                Some(_) => return Err(invalid("type", "用户必须是文本", "the user must be text")),
            }
        }

        names.remove("");
        if names.len() > 1 {
            let english = "the request names two users: name only one";
            return Err(invalid("unique", "请求指定了两个用户", english));
        }

        if let Some(name) = names.pop_first() {
            encoder.parameter(&[], &self.field, USER, Some(&Json::Text(name)));
        }
        Ok(())
    }
}

fn invalid(rule: &'static str, chinese: &'static str, english: &'static str) -> Error {
    let text = Language::current().pick(chinese, english);
    Error::invalid(vec![Violation::new(USER, rule, text)])
}
