//! The settings of the containers in `cluster/compose.yml`.

use serde_yaml_ng::Value;

use crate::{
    config::{notice::Notice, parse, settings},
    server::check_initial_cluster,
};

#[test]
fn containers_are_members_of_one_cluster() {
    let text = include_str!("../../../../../cluster/compose.yml");
    let mut compose: Value = serde_yaml_ng::from_str(text).unwrap();
    compose.apply_merge().unwrap();
    let containers = compose["services"].as_mapping().unwrap();
    assert_eq!(containers.len(), 3);

    for (name, container) in containers {
        let variables = container["environment"].as_mapping().unwrap();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let variables = variables
            .iter()
            .map(|(name, value)| (text(name), text(value)));
        let mut values = parse::command_line(&[]).unwrap().values;
        parse::environment(&mut values, variables).unwrap();
        let is_used = |notice: &Notice| matches!(notice, Notice::VariableUsed { .. });
        assert!(values.notices.iter().all(is_used), "{:?}", values.notices);
        let config = settings::settings(values).unwrap().server;
        assert_eq!(Some(config.name.as_str()), name.as_str());
        assert_eq!(check_initial_cluster(&config), Ok(()));
    }
}
