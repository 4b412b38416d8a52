//! [`FieldPath`]: the field that the name of a parameter stands for.
//!
//! Libraries for forms write the same field in several ways:
//!
//! | field | names |
//! |---|---|
//! | within a message | `filter.name`, `filter[name]` |
//! | an item of a list | `ids`, `ids[]`, `ids[0]`, `ids.0` |
//! | an entry of a map | `labels[color]`, `labels.color` |

use catena_middleware::extract::json::DEPTH_MAX;
use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::fields::{find, find_loosely, is_well_known_type, only, similar, single_message};

pub(super) struct FieldPath {
    /// The fields of the messages around the field, the outermost first.
    pub(super) parents: Vec<FieldDescriptor>,
    pub(super) field: FieldDescriptor,
    /// The key, for an entry of a map.
    pub(super) key: Option<String>,
    /// The position, for an item of a list that has one.
    pub(super) index: Option<usize>,
}

/// Why a name stands for no field.
pub(super) enum Miss {
    Unknown,
    /// It is another spelling of this field.
    Misspelt(FieldDescriptor),
    /// It names a part of a field that no parameter can set, such as `items[0].name`.
    Unreachable,
}

impl FieldPath {
    /// With `follows_gin`, other spellings match too.
    pub(super) fn parse(
        message: &MessageDescriptor,
        name: &str,
        follows_gin: bool,
    ) -> Result<Self, Miss> {
        let field_of = |message: &MessageDescriptor, name: &str| {
            let found = if follows_gin {
                find_loosely(message, name)
            } else {
                find(message, name)
            };
            found.ok_or_else(|| {
                similar(message, name)
                    .next()
                    .map_or(Miss::Unknown, Miss::Misspelt)
            })
        };

        let (first, mut rest) = split_name(name);
        let mut path = match field_of(message, first) {
            Err(Miss::Unknown) if follows_gin => Self::one_level_down(message, first)?,
            found => Self::new(Vec::new(), found?),
        };

        while !rest.is_empty() {
            if path.field.is_map() {
                // A key can have dots and brackets.
                let in_brackets = rest.strip_prefix('[').and_then(|key| key.strip_suffix(']'));
                let key = in_brackets
                    .or(rest.strip_prefix('.'))
                    .ok_or(Miss::Unreachable)?;
                path.key = Some(key.to_owned());
                break;
            }

            let (step, after) = next_step(rest).ok_or(Miss::Unreachable)?;
            match single_message(&path.field) {
                Some(inner) if path.parents.len() < DEPTH_MAX => {
                    let nested = match field_of(&inner, step) {
                        Err(_) if is_well_known_type(&inner) => return Err(Miss::Unreachable),
                        found => found?,
                    };
                    path.parents
                        .push(std::mem::replace(&mut path.field, nested));
                }
                _ if !path.field.is_list() || !after.is_empty() => return Err(Miss::Unreachable),
                _ if step.is_empty() => {}
                _ => path.index = Some(step.parse().or(Err(Miss::Unreachable))?),
            }
            rest = after;
        }
        Ok(path)
    }

    fn new(parents: Vec<FieldDescriptor>, field: FieldDescriptor) -> Self {
        Self {
            parents,
            field,
            key: None,
            index: None,
        }
    }

    /// Gin binds `Size=5` to the field `size` of a nested message too.
    fn one_level_down(message: &MessageDescriptor, name: &str) -> Result<Self, Miss> {
        let found = Vec::from_iter(message.fields().filter_map(|parent| {
            let inner = single_message(&parent).filter(|inner| !is_well_known_type(inner))?;
            Some(Self::new(vec![parent], find_loosely(&inner, name)?))
        }));
        if found.is_empty() {
            return Err(Miss::Unknown);
        }
        only(found.into_iter()).ok_or(Miss::Unreachable)
    }

    /// The fields from the message of the request to this field.
    pub(super) fn fields(&self) -> impl Iterator<Item = &FieldDescriptor> {
        self.parents.iter().chain([&self.field])
    }
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(['.', '[']).unwrap_or(text.len()))
}

/// The name in a leading `.name` or `[name]`, and the text after it.
fn next_step(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('.') {
        Some(rest) => Some(split_name(rest)),
        None => text.strip_prefix('[')?.split_once(']'),
    }
}
