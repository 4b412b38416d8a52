//! [`Files`]: the files that reflection has returned for a symbol.
//!
//! Reflection often cannot supply an import. Go programs, for example, register a file under the
//! path with which it was compiled, and other files can import it under another path. Most such
//! imports only define options. So an empty file takes the place of a missing one. If types of the
//! missing file are used, they are found by their names, and their files become imports.

use std::collections::{BTreeMap, BTreeSet};

use prost::{DecodeError, Message, encoding};
use prost_reflect::{
    DescriptorPool,
    prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto},
};

use super::descriptor_pool::{NAME_BYTES_MAX, with_files};

/// The number of the field `dependency` in `FileDescriptorProto`.
const DEPENDENCY: u32 = 3;

/// The number of the field `file` in `FileDescriptorSet`.
const FILE: u32 = 1;

/// Files by their names.
#[derive(Default)]
pub(super) struct Files {
    files: BTreeMap<String, File>,
    /// The size of all files that were inserted.
    bytes: usize,
}

struct File {
    /// A decoded file would lack the annotations.
    encoded: Vec<u8>,
    imports: Vec<String>,
    /// The full names of the messages and enums in the file.
    defined: BTreeSet<String>,
    /// The full names of the types that its fields and methods have.
    used: BTreeSet<String>,
}

impl Files {
    pub(super) fn insert(&mut self, encoded: Vec<u8>) -> Result<(), DecodeError> {
        let proto = FileDescriptorProto::decode(&encoded[..])?;
        self.bytes += encoded.len();
        let name = proto.name().to_owned();
        self.files.insert(name, File::new(&proto, encoded));
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.files.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The imports that are neither among these files nor in `known`.
    pub(super) fn missing_imports(&self, known: &DescriptorPool) -> BTreeSet<&str> {
        let imports = self.files.values().flat_map(|file| &file.imports);
        let imports = imports.filter(|name| !self.has_file(name, known));
        imports.map(String::as_str).collect()
    }

    /// The types that the files use, and that neither they nor `known` define.
    pub(super) fn missing_types(&self, known: &DescriptorPool) -> BTreeSet<&str> {
        let used = self.files.values().flat_map(|file| &file.used);
        let missing = used.filter(|name| self.file_of_type(name, known).is_none());
        missing.map(String::as_str).collect()
    }

    /// Returns a copy of the pool with the files. Fails if one of them is invalid.
    pub(super) fn add_to(&self, pool: &DescriptorPool) -> Result<DescriptorPool, String> {
        let mut set = Vec::new();
        for name in self.missing_imports(pool) {
            let empty = FileDescriptorProto {
                name: Some(name.to_owned()),
                ..FileDescriptorProto::default()
            };
            encoding::message::encode(FILE, &empty, &mut set);
        }

        for (name, file) in &self.files {
            if pool.get_file_by_name(name).is_some() {
                continue;
            }

            let mut encoded = file.encoded.clone();
            let used = file.used.iter();
            let needed: BTreeSet<_> = used
                .filter_map(|used| self.file_of_type(used, pool))
                .collect();
            for import in needed {
                if import != *name && !file.imports.contains(&import) {
                    encoding::string::encode(DEPENDENCY, &import, &mut encoded);
                }
            }
            encoding::bytes::encode(FILE, &encoded, &mut set);
        }

        match set.is_empty() {
            true => Ok(pool.clone()),
            false => with_files(pool, &set),
        }
    }

    fn has_file(&self, name: &str, known: &DescriptorPool) -> bool {
        self.files.contains_key(name) || known.get_file_by_name(name).is_some()
    }

    fn file_of_type(&self, name: &str, known: &DescriptorPool) -> Option<String> {
        let message = known
            .get_message_by_name(name)
            .map(|found| found.parent_file());
        let file = message.or_else(|| Some(known.get_enum_by_name(name)?.parent_file()));
        file.map(|file| file.name().to_owned()).or_else(|| {
            let mut files = self.files.iter();
            let (file, _) = files.find(|(_, file)| file.defined.contains(name))?;
            Some(file.clone())
        })
    }
}

impl File {
    fn new(proto: &FileDescriptorProto, encoded: Vec<u8>) -> Self {
        let mut file = Self {
            encoded,
            imports: proto.dependency.clone(),
            defined: BTreeSet::new(),
            used: BTreeSet::new(),
        };
        for values in &proto.enum_type {
            file.define(proto.package(), values.name());
        }

        for message in &proto.message_type {
            file.add_message(proto.package(), message);
        }
        file.add_fields(&proto.extension);

        for method in proto.service.iter().flat_map(|service| &service.method) {
            file.add_used([method.input_type(), method.output_type()]);
        }
        file
    }

    fn add_message(&mut self, scope: &str, message: &DescriptorProto) {
        let Some(scope) = self.define(scope, message.name()) else {
            return;
        };
        for values in &message.enum_type {
            self.define(&scope, values.name());
        }
        for nested in &message.nested_type {
            self.add_message(&scope, nested);
        }
        self.add_fields(&message.field);
        self.add_fields(&message.extension);
    }

    /// Records a type, and returns its full name. `None` if the name is too long for a pool.
    fn define(&mut self, scope: &str, name: &str) -> Option<String> {
        if scope.len() + name.len() > NAME_BYTES_MAX {
            return None;
        }
        let name = format!("{scope}.{name}").trim_start_matches('.').to_owned();
        self.defined.insert(name.clone());
        Some(name)
    }

    fn add_fields(&mut self, fields: &[FieldDescriptorProto]) {
        for field in fields {
            self.add_used([field.type_name(), field.extendee()]);
        }
    }

    /// Compilers write full names, which begin with a dot.
    fn add_used(&mut self, names: [&str; 2]) {
        let names = names.into_iter().filter_map(|name| name.strip_prefix('.'));
        self.used.extend(names.map(str::to_owned));
    }
}
