//! Adds untrusted descriptors to a pool.
//!
//! prost-reflect expects descriptors that a compiler has checked. With others, it can panic, overflow
//! the stack, or use any amount of time and memory. Panics are caught, and the other cases are refused
//! before the library sees them.

use std::collections::HashMap;

use catena_telemetry::panic;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value,
    prost::Message,
    prost_types::{FileDescriptorProto, FileDescriptorSet},
};

use super::editions;

/// The longest name, with the names of its file, package and enclosing messages. The pool stores the
/// full name of each element.
pub(super) const NAME_BYTES_MAX: usize = 512;

/// The largest option that the compiler has not resolved. The library resolves it by recursion.
const UNRESOLVED_OPTION_BYTES_MAX: usize = 256;

/// The longest chain of `import public`. The library follows it by recursion, also in a cycle.
const PUBLIC_IMPORT_DEPTH_MAX: usize = 32;

/// The most steps for following `import public`. The library repeats them for each path to a file.
const PUBLIC_IMPORT_STEPS_MAX: usize = 10_000_000;

/// Returns a copy of the pool with the files of an encoded `FileDescriptorSet`. The error says what is
/// wrong with the files.
pub(crate) fn with_files(pool: &DescriptorPool, set: &[u8]) -> Result<DescriptorPool, String> {
    let added = panic::catch(|| add(pool.clone(), set));
    added.unwrap_or_else(|_panic| Err("a descriptor is malformed".to_owned()))
}

fn add(mut pool: DescriptorPool, set: &[u8]) -> Result<DescriptorPool, String> {
    let plain = FileDescriptorSet::decode(set).map_err(|error| error.to_string())?;
    check_public_imports(&pool, &plain.file)?;
    let set = DynamicMessage::decode(plain.descriptor(), set);
    let mut set = set.map_err(|error| error.to_string())?;
    check_sizes(&set, 0)?;

    let files = set
        .get_field_by_name_mut("file")
        .and_then(Value::as_list_mut);
    for file in files
        .into_iter()
        .flatten()
        .filter_map(Value::as_message_mut)
    {
        editions::translate(file)?;
    }

    let added = pool.decode_file_descriptor_set(&set.encode_to_vec()[..]);
    added.map_err(|error| error.to_string())?;

    // The library looks at options and maps only when they are used, and panics then.
    for service in pool.services() {
        service.methods().for_each(|method| drop(method.options()));
    }

    let is_invalid_map = |entry: MessageDescriptor| entry.is_map_entry() && !is_valid_map(&entry);
    if pool.all_messages().any(is_invalid_map) {
        return Err("a map has no valid key or value".to_owned());
    }
    Ok(pool)
}

fn is_valid_map(entry: &MessageDescriptor) -> bool {
    let single = |number| {
        let field = entry.get_field(number);
        field.filter(|field| field.cardinality() != Cardinality::Repeated)
    };
    let is_key = |kind| {
        !matches!(
            kind,
            Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_)
        )
    };
    single(1).is_some_and(|key| is_key(key.kind())) && single(2).is_some()
}

/// Checks a part of a descriptor. `name_bytes` is the length of the names of the parts around it.
fn check_sizes(part: &DynamicMessage, mut name_bytes: usize) -> Result<(), String> {
    for field in ["name", "package"] {
        let value = part.get_field_by_name(field);
        name_bytes += value.as_deref().and_then(Value::as_str).map_or(0, str::len);
    }

    if name_bytes > NAME_BYTES_MAX {
        return Err(format!("a name is longer than {NAME_BYTES_MAX} bytes"));
    }
    if part.descriptor().name() == "UninterpretedOption"
        && part.encoded_len() > UNRESOLVED_OPTION_BYTES_MAX
    {
        return Err("the compiler has not resolved an option".to_owned());
    }

    for (_, value) in part.fields() {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        let mut parts = values.iter().filter_map(Value::as_message);
        parts.try_for_each(|part| check_sizes(part, name_bytes))?;
    }
    Ok(())
}

fn check_public_imports(pool: &DescriptorPool, new: &[FileDescriptorProto]) -> Result<(), String> {
    // As in the pool, a known file takes precedence over a new one with its name.
    let files = new.iter().chain(pool.file_descriptor_protos());
    let mut imports = PublicImports {
        files: files.map(|file| (file.name(), file)).collect(),
        steps: 0,
    };
    let mut names = new.iter().flat_map(|file| &file.dependency);
    match names.all(|name| imports.follow(name, 0)) {
        true => Ok(()),
        false => Err("public imports form a cycle, or are nested too deeply".to_owned()),
    }
}

struct PublicImports<'a> {
    files: HashMap<&'a str, &'a FileDescriptorProto>,
    steps: usize,
}

impl PublicImports<'_> {
    /// Follows the public imports of a file. Returns whether they are within the limits.
    fn follow(&mut self, name: &str, depth: usize) -> bool {
        let Some(&file) = self.files.get(name) else {
            return true;
        };
        let public = &file.public_dependency;
        let steps = (file.dependency.len() + 1).saturating_mul(public.len() + 1);
        self.steps = self.steps.saturating_add(steps);
        let name_at = |index: &i32| file.dependency.get(usize::try_from(*index).ok()?);
        let mut names = public.iter().filter_map(name_at);
        depth <= PUBLIC_IMPORT_DEPTH_MAX
            && self.steps <= PUBLIC_IMPORT_STEPS_MAX
            && names.all(|name| self.follow(name, depth + 1))
    }
}
