//! The descriptors of the service in `shop.proto`.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

/// The encoded files, with their annotations.
pub(crate) static FILES: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests");
    let shared = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto");
    let mut compiler = protox::Compiler::new([folder, shared]).unwrap();
    compiler.include_imports(true).include_source_info(true);
    compiler.open_file("shop.proto").unwrap();
    compiler.encode_file_descriptor_set()
});

pub(crate) fn pool() -> DescriptorPool {
    DescriptorPool::decode(&FILES[..]).unwrap()
}
