//! [`LiveFeatureSettings`]: the tables of the gateway's documents.

use std::collections::BTreeMap;

use catena_app::UpstreamSettings;
use catena_transcode::DescriptorSets;
use serde::Deserialize;

use super::Group;
use crate::{policies::PolicySettings, routing::RoutingSettings, web::WebSettings};

/// The settings of the features: the keys `routes`, `groups`, `descriptor-sets`, `upstreams`, `policies`
/// and `web` of the table `gateway`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct LiveFeatureSettings {
    /// The routes to other services.
    pub routes: RoutingSettings,
    /// Further routes and policies, by the names of their groups. Reading the documents moves them into
    /// `routes` and `policies`.
    pub groups: BTreeMap<String, Group>,
    /// The schemas of gRPC services without reflection.
    #[serde(rename = "descriptor-sets")]
    pub descriptor_sets: DescriptorSets,
    /// How calls to services are protected.
    pub upstreams: UpstreamSettings,
    /// The protection from overload.
    pub policies: PolicySettings,
    /// The features for browsers.
    pub web: WebSettings,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_settings_are_optional() {
        for settings in [json!({}), json!({"policies": {}}), json!({"routes": []})] {
            serde_json::from_value::<LiveFeatureSettings>(settings).unwrap();
        }
    }
}
