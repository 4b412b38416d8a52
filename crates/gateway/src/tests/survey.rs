//! The list of routes, as `catena routes` and the console show it.

use catena_registry::Scheme;
use framework::wait_until;
use serde_json::json;

use super::fixture::{STEP_TIMEOUT, TestGateway};
use crate::routing::survey::{RouteState, Setup, Survey, describe_request};

#[tokio::test]
async fn routes_are_listed_by_host_with_their_states_and_callers() {
    let gateway = TestGateway::with_authentication().await;
    let _shop = gateway
        .register(Scheme::Http, gateway.user_address, ("shop", ""))
        .await;
    let auth = gateway.set_access(json!([
        {"path": "/**", "host": "shop.test", "methods": ["GET"], "public": true},
        {"path": "/staff/pay", "scopes": ["admin"]},
    ]));
    let ask = json!({"service": "login", "path": "/check"});
    let table = json!({
        "routes": [
            {"path": "/staff/**", "service": "shop", "allow": "10.0.0.0/8", "deny": "10.0.0.9"},
            {"path": "/api/**", "hosts": ["shop.test", "old.test"], "services": ["absent", "shop"]},
            {"path": "/app/**", "host": "shop.test", "folder": "/srv/app"},
            {"path": "/cart", "service": "shop", "auth-request": ask},
            {"path": "/news", "service": "absent"},
            {"path": "/.env", "status": 403},
        ],
        "web": {"sites": [{"host": "old.test", "maintenance": true}]},
    });
    let tables = serde_json::from_value(table).unwrap();
    let mut survey = Survey::new(tables, Setup::with_auth(Some(auth)), gateway.app.registry());
    assert!(matches!(
        survey.list().await[2].summary.state,
        RouteState::Unknown(_)
    ));
    survey.set_failing_settings(vec![(
        "gateway.routes.2.folder".into(),
        "cannot open /srv/app".into(),
    )]);

    let is_discovered =
        async || (survey.list().await[1].summary.state == RouteState::Serving).then_some(());
    wait_until("shop is discovered", STEP_TIMEOUT, is_discovered)
        .await
        .unwrap();

    let lines = survey.list().await.into_iter().map(|route| {
        let (path, summary) = (&route.rows[0].path, &route.summary);
        format!(
            "{} {path} | {} | {}",
            route.host, summary.state, summary.callers
        )
    });
    let expected = [
        "old.test /api/** | maintenance | any valid token",
        "shop.test /api/** | serving | GET: anyone; POST,PUT,PATCH,DELETE: any valid token",
        "shop.test /app/** | missing folder | anyone",
        "* /staff/** | serving | from 10.0.0.0/8, not from 10.0.0.9 + any valid token; other rules for some paths",
        "* /cart | no instance | approval by login + any valid token",
        "* /news | no instance | any valid token",
        "* /.env | serving | nobody",
    ];
    assert_eq!(Vec::from_iter(lines), expected);

    let request = describe_request("GET", "/staff/pay", None, &[], None).unwrap();
    let explanation = survey.explain(request).await;
    assert_eq!(
        explanation.outcome.to_string(),
        "served by shop, if the request has a token with the scope admin"
    );
    assert!(
        explanation.findings[0]
            .text
            .starts_with("routes.0 for /staff/** refuses some addresses")
    );
    assert!(
        explanation
            .unknowns
            .concat()
            .contains("the client's address")
    );
}
