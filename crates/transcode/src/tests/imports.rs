//! Services whose reflection cannot supply all imports.

use catena_middleware::Outbound;
use prost::{Message, encoding};
use prost_reflect::prost_types::FileDescriptorSet;
use tonic::service::Routes;
use tonic_reflection::server::Builder;

use super::descriptors;
use crate::schema::method_cache::MethodCache;

#[tokio::test]
async fn service_works_if_imports_are_missing_or_have_other_names() {
    let mut set = Vec::new();
    for file in descriptors::pool().files() {
        let mut encoded = file.encode_to_vec();
        match file.name() {
            "shop.proto" => {}
            // The last value of the field `name` applies.
            "google/api/httpbody.proto" => {
                encoding::string::encode(1, &"httpbody.proto".to_owned(), &mut encoded)
            }
            _ => continue,
        }
        encoding::bytes::encode(1, &encoded, &mut set);
    }
    assert_eq!(FileDescriptorSet::decode(&set[..]).unwrap().file.len(), 2);

    let reflection = Builder::configure().register_encoded_file_descriptor_set(&set);
    let router = Routes::new(reflection.build_v1().unwrap()).into_axum_router();
    let transport = Outbound::without_limit().transport(router);
    let methods = MethodCache::new("shop", transport, || 0)
        .get()
        .await
        .unwrap();
    assert!(
        methods
            .get("shop.Orders/Invoice")
            .unwrap()
            .returns_http_body
    );
    assert_eq!(methods.http_methods("/v1/orders/7"), ["GET", "PUT"]);
}
