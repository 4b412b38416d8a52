//! Files, pages for errors, and the settings of single hosts.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};

use super::fixture::{
    TestGateway,
    echo_service::{EchoService, Message},
    http_client::Response,
};
use crate::routing::RouteOptions;

const BROWSER: (&str, &str) = ("accept", "text/html,*/*;q=0.8");
const SHOP: (&str, &str) = ("host", "shop.localhost");

impl TestGateway {
    pub(super) fn www(&self) -> PathBuf {
        self.directory.path().join("www")
    }

    /// All files get the same time, as in a reproducible build.
    pub(super) fn write_file(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.www().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();

        let new = tempfile::NamedTempFile::new_in(self.www()).unwrap();
        fs::write(&new, content).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_600_000_000);
        new.persist(&path).unwrap().set_modified(time).unwrap();
        path
    }

    pub(super) fn configure_with_files(&self, table: Value) {
        let options = RouteOptions {
            folders: vec![self.www()],
            ..RouteOptions::default()
        };
        self.features
            .apply_with(&serde_json::from_value(table).unwrap(), options);
    }

    pub(super) async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Response {
        self.client()
            .await
            .call_with("GET", path, headers, "")
            .await
    }

    /// How many of ten requests pass the rate limits.
    async fn count_allowed(&self, path: &str, headers: &[(&str, &str)]) -> usize {
        let mut count = 0;
        for _ in 0..10 {
            count += usize::from(self.get(path, headers).await.status == 200);
        }
        count
    }
}

#[tokio::test]
async fn an_exported_site_has_its_pages_its_404_and_its_charset() {
    let gateway = TestGateway::for_all_hosts().await;
    gateway.write_file("blog.html", "Grüße");
    gateway.write_file("blog/gbk.html", b"\xc4\xe3\xba\xc3");
    gateway.write_file("404.html", "sorry");
    gateway.configure_with_files(json!({"routes": [{"path": "/**", "folder": gateway.www()}]}));

    let page = gateway.get("/blog", &[]).await;
    assert_eq!(page.headers["content-type"], "text/html; charset=utf-8");
    let other = gateway.client().await.call("HEAD", "/blog/gbk", None).await;
    assert_eq!(other.headers["content-type"], "text/html");

    let missing = gateway.get("/none", &[BROWSER]).await;
    assert_eq!((missing.status, &*missing.body), (404, "sorry"));
    assert_eq!(gateway.get("/none", &[]).await.reason(), "NOT_FOUND");

    let cached = [("if-none-match", page.headers["etag"].to_str().unwrap())];
    assert_eq!(gateway.get("/blog", &cached).await.status, 304);
    gateway.write_file("blog.html", "Größe");
    assert_eq!(gateway.get("/blog", &cached).await.body, "Größe");
}

#[tokio::test]
async fn a_restricted_file_is_restricted_under_every_path() {
    let gateway = TestGateway::with_authentication().await;
    let www = gateway.www();
    let open = json!({"path": "/**", "public": true});
    let site = json!({"path": "/**", "folder": www});
    let copy = json!({"path": "/old/**", "folder": www, "rewrite": "/**"});
    gateway.write_file("index.html", "open");

    for (file, paths) in [
        (
            "staff/index.html",
            [
                "/staff/index.html",
                "/staff/",
                "/staff/index",
                "/old/staff/",
            ],
        ),
        (
            "pay.html",
            ["/pay.html", "/pay", "/old/pay", "/old/pay.html"],
        ),
    ] {
        gateway.write_file(file, "secret");
        for path in paths {
            let allow = json!({"path": path, "folder": www, "allow": "192.0.2.0/24"});
            for (routes, access) in [
                (json!([site, copy]), json!([open, {"path": path}])),
                (
                    json!([site, copy, {"path": path, "status": 403}]),
                    json!([open]),
                ),
                (json!([site, copy, allow]), json!([open])),
            ] {
                gateway.configure_with_files(json!({"routes": routes}));
                gateway.set_access(access);

                assert_eq!(gateway.get("/", &[]).await.body, "open");
                for other in paths {
                    let status = gateway.get(other, &[]).await.status;
                    assert!(
                        [401, 403].contains(&status),
                        "{other} avoids the rule for {path}: {routes}"
                    );
                }
            }
        }
    }
}

/// G2.
#[tokio::test]
async fn links_and_routes_to_subfolders_escape_only_wider_restrictions() {
    let gateway = TestGateway::with_authentication().await;
    let www = gateway.www();
    let file = gateway.write_file("staff/forms/pay.pdf", "secret");
    std::os::unix::fs::symlink(file, www.join("link.pdf")).unwrap();

    let open = json!({"path": "/**", "public": true});
    let site = json!({"path": "/**", "folder": www});
    let part = json!({"path": "/forms/**", "folder": www, "rewrite": "/staff/forms/**"});
    for (path, is_wider) in [
        ("/staff/forms/pay.pdf", false),
        ("/staff/forms/**", false),
        ("/staff/**", true),
    ] {
        for (routes, access) in [
            (json!([site, part]), json!([open, {"path": path}])),
            (
                json!([site, part, {"path": path, "status": 401}]),
                json!([open]),
            ),
        ] {
            gateway.configure_with_files(json!({"routes": routes}));
            gateway.set_access(access);

            assert_eq!(gateway.get("/link.pdf", &[]).await.status, 401, "{path}");
            let status = gateway.get("/forms/pay.pdf", &[]).await.status;
            assert_eq!(status, if is_wider { 200 } else { 401 }, "{path}");
        }
    }
}

#[tokio::test]
async fn only_browsers_get_the_pages_of_their_host_for_the_gateways_own_errors() {
    let (gateway, shop) = (
        TestGateway::for_all_hosts().await,
        EchoService::start().await,
    );
    shop.respond_with(Message::new("404", &[]));
    let pages = json!({
        "4xx": gateway.write_file("error.html", "sorry"),
        "maintenance": gateway.write_file("closed.html", "later"),
    });
    let configure = |exempt: &str| {
        let site = json!({"hosts": SHOP.1, "error-pages": pages, "maintenance": true, "maintenance-exempt": exempt});
        let routes = json!([{"path": "/cart", "url": shop.url()}, {"path": "/old", "status": 410}]);
        gateway.configure_with_files(json!({"routes": routes, "web": {"sites": [site]}}));
    };

    configure("127.0.0.1");
    assert_eq!(gateway.get("/old", &[SHOP, BROWSER]).await.body, "sorry");
    assert_eq!(gateway.get("/none", &[SHOP, BROWSER]).await.body, "sorry");
    assert_eq!(gateway.get("/cart", &[SHOP, BROWSER]).await.body, "");
    for header in [SHOP, BROWSER] {
        assert_eq!(gateway.get("/none", &[header]).await.json()["code"], 404);
    }

    configure("192.0.2.1");
    let closed = gateway.get("/cart", &[SHOP, BROWSER]).await;
    assert_eq!((closed.status, &*closed.body), (503, "later"));
    for path in ["/cart", "/users", "/orders/1"] {
        assert_eq!(gateway.get(path, &[SHOP]).await.reason(), "MAINTENANCE");
    }
    assert_eq!(gateway.get("/cart", &[]).await.status, 404);
    assert_eq!(gateway.get("/healthz", &[SHOP]).await.status, 200);
}

#[tokio::test]
async fn limits_cors_and_metrics_tell_hosts_apart() {
    let gateway = TestGateway::for_all_hosts().await;
    gateway.configure(json!({
        "routes": [{"path": "/a", "status": 200}, {"path": "/a", "host": "*.localhost", "status": 200}],
        "policies": {"paths": [{"path": "/a", "hosts": [SHOP.1], "limits": ["3/24h"]}]},
        "web": {"sites": [{"hosts": [SHOP.1], "cors": {"origins": ["https://a.test"]}}]},
    }));

    for (host, allowed) in [(SHOP, 3), (("host", "localhost"), 10)] {
        assert_eq!(gateway.count_allowed("/a", &[host]).await, allowed);
        let response = gateway
            .get("/a", &[host, ("origin", "https://a.test")])
            .await;
        assert_eq!(
            response.headers.contains_key("access-control-allow-origin"),
            host == SHOP
        );
    }
    gateway.wait_for_metric("/a on *.localhost").await;
}

#[tokio::test]
async fn the_first_scope_of_a_token_selects_its_limits() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_policies(json!({"paths": [{"path": "/hello", "limits": [
        "2/24h",
        {"rate": "5/24h", "scopes": ["gold"]},
        {"rate": "4/24h", "scopes": ["silver"]},
        {"rate": "1/24h", "by": "route", "exempt": "127.0.0.0/8"},
    ]}]}));

    for (scopes, allowed) in [
        (&["other"][..], 2),
        (&["silver", "gold"], 5),
        (&["silver"], 4),
    ] {
        let token = gateway.token(scopes).await;
        assert_eq!(
            gateway
                .count_allowed("/hello", &[("authorization", &token)])
                .await,
            allowed
        );
    }
}

#[tokio::test]
async fn servers_with_a_name_have_sticky_sessions_and_metrics() {
    let gateway = TestGateway::for_all_hosts().await;
    let servers = [EchoService::start().await, EchoService::start().await];
    gateway.configure(json!({
        "routes": [{"path": "/a", "name": "wiki", "url": servers.each_ref().map(EchoService::url)}],
        "upstreams": {"wiki": {"hash-key": {"header": "x-session"}}},
    }));

    for session in ["a", "b", "c", "d"] {
        assert_eq!(
            gateway.count_allowed("/a", &[("x-session", session)]).await,
            10
        );
        let counts = servers
            .each_ref()
            .map(|server| server.take_requests().len());
        assert!(counts.contains(&10), "{counts:?}");
    }
    gateway.wait_for_metric("\"wiki\"").await;
}
