//! Applies that change a route together with its access rule.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use framework::{http_get, wait_until};

use super::Team;
use crate::STEP_TIMEOUT;

/// These make a gateway take longer for its routes than for its access rules.
const OTHER_ROUTES: usize = 200;

/// Writes a route that answers with its own access, and the rule for it.
fn write_page(team: &Team, is_public: bool) {
    let (body, rule) = match is_public {
        true => ("public", "public: true"),
        false => ("private", "scopes: [staff]"),
    };
    let others = (0..OTHER_ROUTES).map(|it| format!("{{path: /other/{it}, status: 204}},"));
    let others: String = others.collect();
    team.write(
        "config/gateway/routes.yaml",
        &format!("gateway: {{routes: [{others} {{path: /page, status: 200, body: {body}}}]}}"),
    );
    let key = format!("{{id: one, algorithm: HS256, key: {}}}", "s".repeat(40));
    let issuer = format!("{{issuer: 'https://example.com', audience: shop, keys: [{key}]}}");
    team.write(
        "config/auth/main.yaml",
        &format!("auth: {{issuers: [{issuer}], access: [{{path: /page, {rule}}}]}}"),
    );
}

/// C4.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn route_is_never_served_under_the_access_rule_of_another_state() {
    let team = Team::start(1).await;
    write_page(&team, false);
    team.expect(0, "apply config");
    let (_gateway, address) = team.gateway_with(&["--auth=store"]).await;

    let is_done = Arc::new(AtomicBool::new(false));
    let client = tokio::spawn({
        let (address, is_done) = (address.clone(), is_done.clone());
        async move {
            while !is_done.load(Relaxed) {
                let page = http_get(&address, "/page").await.unwrap();
                assert!(page.status == 401 || page.body == "public", "{}", page.body);
            }
        }
    });

    for is_public in [true, false].repeat(3) {
        write_page(&team, is_public);
        team.expect(0, "apply config");
        let status = http_get(&address, "/page").await.unwrap().status;
        assert_eq!(status, if is_public { 200 } else { 401 });
    }
    is_done.store(true, Relaxed);
    client.await.unwrap();
}

#[tokio::test]
async fn rules_move_from_a_file_into_the_folder_and_cannot_be_pruned() {
    let team = Team::start(1).await;
    write_page(&team, true);
    let (with_file, _) = team.gateway_with(&["--auth=config/auth/main.yaml"]).await;
    team.expect(0, "apply config");
    drop(with_file);

    let (_gateway, address) = team.gateway_with(&["--auth=store"]).await;
    assert_eq!(http_get(&address, "/page").await.unwrap().body, "public");
    let is_listed = async || {
        team.expect(0, "apply config")
            .contains("auth/")
            .then_some(())
    };
    wait_until("the gateway follows auth", STEP_TIMEOUT, is_listed)
        .await
        .unwrap();

    team.remove("config/auth/main.yaml");
    let refusal = team.expect(1, "apply config --prune");
    assert!(refusal.contains("runs with --auth store"), "{refusal}");
}

#[tokio::test]
async fn shared_placeholder_needs_no_value_in_the_documents_of_auth() {
    let team = Team::start(1).await;
    write_page(&team, true);
    let route = "{path: /page, status: 200, body: '${greeting}'}";
    let routes = format!("team: shop\ngateway: {{routes: [{route}]}}");
    team.write("config/gateway/routes.yaml", &routes);
    team.write("values.yaml", "greeting: hello ${team}");
    team.expect(0, "ctl config put _shared values.yaml values.yaml");
    team.expect(0, "apply config");

    let (_gateway, address) = team.gateway_with(&["--auth=store"]).await;
    let page = http_get(&address, "/page").await.unwrap();
    assert_eq!(page.body, "hello shop");
}
