//! Documents that are valid, but do not do what their author meant.

use std::{fs, process::Output};

use catena_app::module::default_admin_port;
use framework::free_port_range;
use tempfile::TempDir;

use crate::{RunningProgram, catena, output, stderr, stdout, wait_until};

const DENY_ADMIN: &str = r#"mesh: {rules: {shop: {deny: [{from: ["*"], paths: ["/admin/*"]}]}}}"#;

/// A member with the usual services, in which `shop` and `report` have tokens of the mesh.
struct System {
    _running: RunningProgram,
    dir: TempDir,
    endpoints: String,
    /// The admin port of the gateway.
    admin: String,
}

impl System {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [port, http, grpc] = [2, 1, 1].map(free_port_range);
        let mut command = catena();
        command.args(["up", "--members=1", &format!("--first-port={port}")]);
        command.args([format!("--http-port={http}"), format!("--grpc-port={grpc}")]);

        let mut running =
            RunningProgram::start(command.arg("--data-dir").arg(dir.path().join("data")));
        running.wait_for("All members are ready");

        let system = Self {
            _running: running,
            dir,
            endpoints: format!("--endpoints=127.0.0.1:{port}"),
            admin: format!("127.0.0.1:{}", default_admin_port(http)),
        };
        for service in ["shop", "report"] {
            system.succeed(&format!("ctl mesh token {service}"));
        }
        system
    }

    fn run(&self, line: &str) -> Output {
        let mut command = catena();
        output(
            command
                .current_dir(&self.dir)
                .args(line.split(' '))
                .arg(&self.endpoints),
        )
    }

    fn succeed(&self, line: &str) -> Output {
        let done = self.run(line);
        assert!(done.status.success(), "{line}: {done:?}");
        done
    }

    /// `target` is the application and the name of the document, with any flags.
    fn put(&self, target: &str, content: &str) -> Output {
        fs::write(self.dir.path().join("document"), content).unwrap();
        self.run(&format!("ctl config put {target} document"))
    }

    /// Returns the messages on standard error.
    fn publish(&self, target: &str, content: &str) -> String {
        let done = self.put(target, content);
        assert!(done.status.success(), "{content}: {done:?}");
        stderr(&done)
    }

    fn assert_refused(&self, target: &str, content: &str, reason: &str) {
        let done = self.put(target, content);
        let is_refused = !done.status.success() && stderr(&done).contains(reason);
        assert!(is_refused, "{content}: {done:?}");
    }

    fn admits_admin(&self) -> bool {
        let checked = self.run("ctl mesh check report shop GET /admin/x");
        let is_denied = stderr(&checked).contains("denied by the rules");
        assert_ne!(checked.status.success(), is_denied, "{checked:?}");
        !is_denied
    }

    #[tokio::main(flavor = "current_thread")]
    async fn put_over_http(&self, path: &str, content: &str) -> framework::HttpResponse {
        let body = serde_json::json!({ "content": content }).to_string();
        let path = format!("/v1/config/default/{path}");
        let headers = [("if-none-match", "*")];
        let sent = framework::http_request_with(&self.admin, "PUT", &path, &headers, &body);
        sent.await.unwrap()
    }
}

/// C1
#[test]
fn one_document_never_drops_the_entries_of_another() {
    let system = System::start();
    system.publish("mesh m.yaml", DENY_ADMIN);
    let other = "mesh: {rules: {shop: {deny: [{from: [report], methods: [PUT]}]}}}";
    let reason = "would replace the entries of";
    for (target, content) in [
        ("mesh z.yaml", other),
        ("mesh a.yaml", other),
        ("_shared a.yaml", other),
        ("mesh z.yaml", "mesh: {rules: {shop: {deny: []}}}"),
        ("mesh z.yaml", "mesh:\n  rules:\n"),
    ] {
        system.assert_refused(target, content, reason);
    }
    let response = system.put_over_http("mesh/z.yaml", other);
    assert!(response.body.contains(reason), "{}", response.body);
    assert!(!system.admits_admin());

    let route = |path| format!("gateway: {{routes: [{{path: {path}, service: user}}]}}");
    system.publish("gateway a.yaml", &route("/a"));
    system.assert_refused("gateway b.yaml", &route("/b"), reason);

    // Rules can be added, moved to another document, and removed.
    system.publish("mesh z.yaml", "mesh: {rules: {report: {allow: []}}}");
    system.publish("mesh n.yaml", DENY_ADMIN);
    system.succeed("ctl config rm mesh m.yaml");
    assert!(!system.admits_admin());
    system.publish("mesh n.yaml", "mesh: {rules: {}}");
    assert!(system.admits_admin());
}

/// C2
#[test]
fn a_typo_does_not_replace_the_name_of_a_service() {
    let system = System::start();
    let policy = |root, name| format!("{root}: {{policies: {{{name}: {{min: 1, max: 1}}}}}}");
    let target = "scaler s.yaml";
    assert_eq!(system.publish(target, &policy("scaler", "user")), "");
    for name in ["users", "accounts"] {
        system.assert_refused(target, &policy("scaler", name), "user would be removed");
    }
    system.assert_refused(target, &policy("scaling", "user"), "instead of scaler");
    system.publish(target, &policy("scaler", "chat"));
    system.publish(target, "scaler: {policies: {}}");

    system.publish("mesh m.yaml", DENY_ADMIN);
    let typo = DENY_ADMIN.replace("shop", "shpo");
    system.assert_refused("mesh m.yaml", &typo, "shop would be removed");

    let limit =
        |path| format!("gateway: {{policies: {{paths: [{{path: {path}, limits: [9/s]}}]}}}}");
    system.publish("gateway g.yaml", &limit("/users/*"));
    system.assert_refused(
        "gateway g.yaml",
        &limit("/usres/*"),
        "/users/* would be removed",
    );
}

/// C1
#[test]
fn rules_are_not_lost_by_an_empty_file_a_deletion_or_an_old_canary() {
    let system = System::start();
    system.publish("mesh vars.yaml", "mesh: {}\ncaller: report");
    system.publish("mesh m.yaml", &DENY_ADMIN.replace("\"*\"", "\"${caller}\""));
    system.assert_refused("mesh m.yaml", "\n", "is empty");
    let refusal = stderr(&system.run("ctl config rm mesh vars.yaml"));
    assert!(refusal.contains("is still needed"), "{refusal}");
    fs::write(system.dir.path().join("canary"), "mesh: {}").unwrap();
    let refusal = stderr(&system.run("ctl config gray put mesh m.yaml few canary --percent=10%"));
    assert!(refusal.contains("dry-run"), "{refusal}");
    assert!(!system.admits_admin());

    let timeout = |time| format!("gateway: {{request-timeout: {time}}}");
    system.publish("gateway g.yaml", &timeout("21s"));
    fs::write(system.dir.path().join("canary"), timeout("22s")).unwrap();
    let set_rule = "ctl config gray put gateway g.yaml few canary --id=nobody";
    let promote = "ctl config gray promote gateway g.yaml few";
    system.succeed(set_rule);
    let warning = system.publish("gateway g.yaml", &timeout("23s"));
    assert!(warning.contains("gray rule few"), "{warning}");
    let refusal = stderr(&system.run(promote));
    assert!(refusal.contains("would undo"), "{refusal}");
    system.succeed(set_rule);
    system.succeed(promote);
}

#[test]
fn names_that_match_nothing_and_doubtful_units_get_warnings() {
    let system = System::start();
    for (application, content, warning) in [
        (
            "scaler",
            "scaler: {policies: {order: {min: 1, max: 1}}}",
            "did you mean catena-order?",
        ),
        (
            "scaler",
            "scaler: {policies: {user: {min: 1, max: 2, cpu: 70}}}",
            "70 cores",
        ),
        ("scaler", "scaling: {policies: {}}", "below the key scaler"),
        (
            "gateway",
            "gateway: {routes: [{path: /a, service: chta}]}",
            "did you mean chat?",
        ),
        (
            "gateway",
            "gateway: {policies: {paths: [{path: /order, limits: [3/min]}]}}",
            "did you mean /orders?",
        ),
        (
            "gateway",
            "gateway: {routes: [{path: /a, service: user, timeout: 500m}]}",
            "500 minutes",
        ),
        (
            "collector",
            "collector: {objectives: [{service: gateway, route: GET /pnig}]}",
            "/ping?",
        ),
        ("shop", DENY_ADMIN, "publish it in the application mesh"),
        ("shop@eu", "pool: 4", "only a program with --profile eu"),
        ("order", "order: {ttl: 5s}", "reads no documents"),
        (
            "--namespace=defualt gateway",
            "log-level: debug",
            "did you mean default?",
        ),
        ("gatway", "log-level: debug", "did you mean gateway?"),
    ] {
        let target = format!("{application} d.yaml");
        // On a busy machine, a source of names may not answer in time.
        wait_until(warning, || {
            system.publish(&target, content).contains(warning)
        });
        system.succeed(&format!("ctl config rm {target}"));
    }

    system.assert_refused("mesh@prod d.yaml", DENY_ADMIN, "read no profile");

    let response = system.put_over_http("shop/d.yaml", DENY_ADMIN);
    assert!(
        response
            .body
            .contains(r#""warnings":["mesh: has no effect"#),
        "{}",
        response.body
    );
}

/// C3
#[test]
fn the_name_in_the_registry_means_the_same_application_except_for_stored_documents() {
    let system = System::start();
    // As an earlier release has stored them.
    let store = |key: &str, content: &str| {
        let mut command = catena();
        command.args([
            "etcdctl",
            &system.endpoints,
            "put",
            &format!("/config/v1/default/{key}"),
            content,
        ]);
        assert!(output(&mut command).status.success());
    };
    store("catena-mesh/old.yaml", DENY_ADMIN);
    store(
        "gateway/a.yaml",
        "gateway: {routes: [{path: /a, service: user}]}",
    );
    store(
        "gateway/b.yaml",
        "gateway: {routes: [{path: /b, service: user}]}",
    );
    assert!(system.admits_admin());
    let report = stdout(&system.run("doctor"));
    for finding in [
        "catena-mesh/old.yaml: the document has no effect",
        "gateway.routes of gateway/a.yaml has no effect",
    ] {
        assert!(report.contains(finding), "{report}");
    }
    system.publish(
        "gateway b.yaml",
        "gateway: {routes: [{path: /c, service: user}]}",
    );

    let response = system.put_over_http("catena-mesh/new.yaml", DENY_ADMIN);
    assert_eq!(response.status, 308, "{}", response.body);
    system.publish("catena-mesh new.yaml", DENY_ADMIN);
    assert!(!system.admits_admin());
    assert_eq!(
        stdout(&system.succeed("ctl config get mesh new.yaml")),
        DENY_ADMIN
    );
    system.succeed("ctl config rm catena-mesh old.yaml");
    system.succeed("ctl config rm catena-mesh new.yaml");
    assert!(system.admits_admin());

    let warning = system.publish("DEFAULT_GROUP a.yaml", "a: 1");
    assert!(warning.contains("application default_group"), "{warning}");
}

#[test]
fn single_values_and_percentages_take_effect() {
    let system = System::start();
    system.publish(
        "mesh rules.yaml",
        r#"mesh: {rules: {shop: {deny: {from: report, paths: "/a, /admin/*"}}}}"#,
    );
    assert!(!system.admits_admin());

    let route = |services: &str| {
        format!("gateway: {{routes: {{path: /shop, methods: PATCH, services: {services}}}}}")
    };
    system.publish(
        "gateway a.yaml",
        &route("[{name: shop, weight: 99.5%}, {name: shop, version: 2, weight: 0.5%}]"),
    );

    let routes = stdout(&system.succeed("routes --path /shop --method PATCH"));
    assert!(routes.contains("99500"), "{routes}");

    let incomplete = route("[shop, {name: report, weight: 10%}]");
    system.assert_refused("gateway a.yaml", &incomplete, "add up to 100%");

    let split =
        |entries: &str| format!("upstreams: {{shop: {{breaker: false, split: {entries}}}}}");
    system.publish(
        "_shared a.yaml",
        &split("[{weight: 90%}, {version: 2, weight: 10%}]"),
    );
    system.assert_refused(
        "_shared a.yaml",
        &split("{version: 2, weight: 10%}"),
        "add up to 100%",
    );
}
