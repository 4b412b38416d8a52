//! The methods and paths of all routes. The gateway's table of routes documents them.

use catena_middleware::fixed_route::FixedRoute;

const INSTANCE: &str = "/nacos/v1/ns/instance";
const V1: &str = "/nacos/v1/cs/configs";
const V2: &str = "/nacos/v2/cs/config";

macro_rules! routes {
    ($($name:ident = $method:literal $path:expr;)*) => {
        $(
            #[allow(missing_docs, reason = "the gateway documents the routes")]
            pub const $name: FixedRoute = FixedRoute { method: $method, path: $path };
        )*

        /// All routes.
        pub const ALL: &[FixedRoute] = &[$($name),*];
    };
}

routes! {
    LOG_IN = "POST" "/nacos/v1/auth/users/login";
    LOG_IN_SHORT = "POST" "/nacos/v1/auth/login";
    LOG_IN_V3 = "POST" "/nacos/v3/auth/user/login";
    READ_CONFIG = "GET" V1;
    PUBLISH_CONFIG = "POST" V1;
    DELETE_CONFIG = "DELETE" V1;
    LISTEN_TO_CONFIGS = "POST" "/nacos/v1/cs/configs/listener";
    READ_CONFIG_V2 = "GET" V2;
    PUBLISH_CONFIG_V2 = "POST" V2;
    DELETE_CONFIG_V2 = "DELETE" V2;
    REGISTER_INSTANCE = "POST" INSTANCE;
    UPDATE_INSTANCE = "PUT" INSTANCE;
    DEREGISTER_INSTANCE = "DELETE" INSTANCE;
    READ_INSTANCE = "GET" INSTANCE;
    RENEW_INSTANCE = "PUT" "/nacos/v1/ns/instance/beat";
    LIST_INSTANCES = "GET" "/nacos/v1/ns/instance/list";
    LIST_SERVICES = "GET" "/nacos/v1/ns/service/list";
    READ_NAMING_STATUS = "GET" "/nacos/v1/ns/operator/metrics";
}
