//! Version texts of the program.

pub(crate) use catena_member_cli::version::catena_version;

/// [`catena_version`], and the profile and the features of this build. It is one line, because
/// scripts cut the number out of it.
pub(crate) fn with_build() -> String {
    let build = describe_build(env!("BUILD_PROFILE"), env!("BUILD_FEATURES"));
    format!("{}; {build}", catena_version())
}

/// `features` are separated by commas.
fn describe_build(profile: &str, features: &str) -> String {
    let remark = match profile {
        "dev" => " (only the store is optimised)",
        "quick" => " (partly optimised)",
        "release" => " (fully optimised)",
        _ => "",
    };

    // `full` and `full-without-kafka` only select other features.
    let features = catena_text::list(features).filter(|name| !name.starts_with("full"));
    let features = Vec::from_iter(features).join(", ");
    let features = if features.is_empty() {
        "none"
    } else {
        &features
    };
    format!("profile: {profile}{remark}; features: {features}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_is_described_by_its_profile_and_features() {
        assert_eq!(
            describe_build("quick", ""),
            "profile: quick (partly optimised); features: none"
        );
        assert_eq!(
            describe_build("own", "dns,full,redis"),
            "profile: own; features: dns, redis"
        );
    }

    #[test]
    fn this_build_is_known() {
        let text = with_build();
        assert!(!text.contains("unknown"), "{text}");
        assert_eq!(text.contains("redis"), cfg!(feature = "redis"), "{text}");
    }
}
