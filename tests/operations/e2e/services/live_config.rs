//! Configuration documents that are applied to running services.
//!
//! Limits, timeouts and the log level change without a restart and without a failed request, on all
//! instances or, by a gray rule, on selected ones. An invalid document is rejected with a reason
//! and changes nothing. Sealed values are decrypted only by processes that have the key and never
//! appear in output.

use anyhow::{Result, ensure};
use framework::{http_get, wait_until};

use super::{
    operator::{
        Load, Operator, PROGRESS, PROPAGATION_TIMEOUT, request_log_lines, status_for_body,
        wait_for_status,
    },
    process::{catena, create_user, get_user},
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(limits_and_log_level_change_under_load),
    case!(gray_rule_changes_timeouts_on_selected_instances),
    case!(invalid_document_is_rejected_with_the_reason),
    case!(routes_are_applied_and_listed),
    case!(cached_documents_apply_while_the_store_is_down).fresh(&[]),
];

async fn limits_and_log_level_change_under_load(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let user = operator.start("user", &[]).await?;
    let one = operator.start("gateway", &[]).await?;
    let flags = ["--gateway-body-bytes-max=4096"];
    let two = operator.start("gateway", &flags).await?;
    for service in [&user, &one, &two] {
        service.wait_ready().await?;
    }
    one.wait_for_users().await?;
    two.wait_for_users().await?;
    create_user(&one.address).await?;
    let load = Load::start(&[&one, &two]);
    load.wait_for_progress().await?;
    ensure!(status_for_body(&one, 300).await? == 400);

    operator.put(
        "gateway",
        "[gateway]\nbody-bytes-max = 256\nrequest-timeout = '2500ms'\n",
    )?;
    wait_for_status(&one, 300, 413).await?;
    ensure!(status_for_body(&one, 256).await? == 400);
    for gateway in [&one, &two] {
        operator
            .wait_for_state("gateway", gateway, "app.toml", "1 applied")
            .await?;
    }
    // Flags take precedence over documents.
    ensure!(status_for_body(&two, 300).await? == 400);
    let explained = operator.explain(&[])?;
    let rows = [
        "gateway.body-bytes-max 256 gateway/app.toml version 1",
        "gateway.request-timeout 2500ms gateway/app.toml version 1",
        "gateway.call-timeout 2s default",
    ];
    for row in rows {
        ensure!(explained.contains(row), "{row}: {explained}");
    }
    let explained = operator.explain(&flags)?;
    let row = "gateway.body-bytes-max 4096 --gateway-body-bytes-max";
    ensure!(explained.contains(row), "{explained}");
    load.wait_for_progress().await?;

    operator.put("_shared", "log-level = 'warn'\n")?;
    for (app, service) in [("gateway", &one), ("gateway", &two), ("user", &user)] {
        operator
            .wait_for_state(app, service, "_shared/app.toml", "1 applied")
            .await?;
        let quiet = async || {
            let before = request_log_lines(service);
            let progress = load.wait_for_progress().await;
            (progress.is_err() || request_log_lines(service) == before).then_some(progress)
        };
        wait_until("requests are no longer logged", PROPAGATION_TIMEOUT, quiet).await??;
    }
    operator.put("_shared", "log-level = 'info'\n")?;
    for gateway in [&one, &two] {
        let before = request_log_lines(gateway);
        let again = async || (request_log_lines(gateway) > before).then_some(());
        wait_until("requests are logged again", PROPAGATION_TIMEOUT, again).await?;
    }
    operator.put("gateway", "")?;
    wait_for_status(&one, 300, 400).await?;
    load.wait_for_progress().await?;
    let answered = load.stop().await?;
    ensure!(answered > 4 * PROGRESS, "{answered}");

    // A setting that is only read at startup takes effect at the next restart.
    operator.put("user", "[user]\nttl = '20s'\n")?;
    operator
        .wait_for_state("user", &user, "app.toml", "1 restart required")
        .await?;
    operator.clean_up(f, vec![two, one, user]).await
}

async fn gray_rule_changes_timeouts_on_selected_instances(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let user = operator.start("user", &[]).await?;
    let one = operator.start("gateway", &[]).await?;
    let two = operator.start("gateway", &[]).await?;
    for service in [&user, &one, &two] {
        service.wait_ready().await?;
    }

    one.wait_for_users().await?;
    two.wait_for_users().await?;
    create_user(&one.address).await?;
    operator.put("gateway", "[gateway]\nrequest-timeout = '5s'\n")?;
    operator
        .wait_for_state("gateway", &one, "app.toml", "1 applied")
        .await?;

    let (id, _) = operator
        .wait_for_state("gateway", &two, "app.toml", "1 applied")
        .await?;

    let load = Load::start(&[&one]);
    let only = format!("--id={id}");
    for short in ["request-timeout = '1ms'", "call-timeout = '1us'"] {
        let file = operator.file("gray", &format!("[gateway]\n{short}\n"))?;
        let put = ["gray", "put", "gateway", "app.toml", "short", &file, &only];
        operator.run(&put)?.ok()?;

        let times_out = async || {
            let answer = http_get(&two.address, "/user/1").await.ok()?;
            (answer.status == 504).then_some(())
        };
        wait_until(short, PROPAGATION_TIMEOUT, times_out).await?;
        load.wait_for_progress().await?;
        operator
            .run(&["gray", "abort", "gateway", "app.toml", "short"])?
            .ok()?;

        let again = async || get_user(&two.address).await.ok();
        wait_until("requests succeed again", PROPAGATION_TIMEOUT, again).await?;
    }

    load.wait_for_progress().await?;
    load.stop().await?;
    operator.clean_up(f, vec![two, one, user]).await
}

async fn invalid_document_is_rejected_with_the_reason(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let one = operator.start("gateway", &[]).await?;
    operator.put("gateway", "[gateway]\nbody-bytes-max = 256\n")?;
    wait_for_status(&one, 300, 413).await?;
    let invalid = [
        (
            "request-timeout = 'soon'",
            "gateway.request-timeout: expected a duration above 0, with its unit",
        ),
        (
            "listen = '0.0.0.0:80'",
            "gateway.listen: cannot be set in a document",
        ),
        (
            "body-idle = '${missing}'",
            "gateway.body-idle: ${missing} is not configured",
        ),
        ("body-byte-max = 1", "gateway.body-byte-max: unknown key"),
    ];
    for (n, (line, why)) in invalid.into_iter().enumerate() {
        operator.put_invalid(
            "gateway",
            &format!("[gateway]\nbody-bytes-max = 512\n{line}\n"),
        )?;
        let state = format!("{} rejected", n + 2);
        let (_, reason) = operator
            .wait_for_state("gateway", &one, "app.toml", &state)
            .await?;
        ensure!(reason.contains(why), "{reason}");
        ensure!(status_for_body(&one, 300).await? == 413);
    }
    let listeners = http_get(&one.admin, "/v1/config/default/gateway/listeners")
        .await?
        .body;
    ensure!(listeners.contains(r#""state":"rejected""#), "{listeners}");

    let explained = operator.explain(&[])?;
    let line = "gateway/app.toml version 5 is rejected by gateway: gateway.body-byte-max";
    ensure!(
        explained.contains("gateway.body-bytes-max 256 gateway/app.toml version 1")
            && explained.contains(line),
        "{explained}"
    );

    // A process that starts now uses the last valid version, and reports why the document was rejected.
    let two = operator.start("gateway", &[]).await?;
    let (_, reason) = operator
        .wait_for_state("gateway", &two, "app.toml", "5 rejected")
        .await?;
    ensure!(reason.contains("gateway.body-byte-max"), "{reason}");
    ensure!(status_for_body(&two, 300).await? == 413);
    operator.put("gateway", "[gateway]\nbody-bytes-max = 128\n")?;
    for gateway in [&one, &two] {
        operator
            .wait_for_state("gateway", gateway, "app.toml", "6 applied")
            .await?;
        wait_for_status(gateway, 200, 413).await?;
    }
    operator.clean_up(f, vec![two, one]).await
}

async fn routes_are_applied_and_listed(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let user = operator.start("user", &[]).await?;
    let one = operator.start("gateway", &[]).await?;
    let two = operator.start("gateway", &[]).await?;
    for service in [&user, &one, &two] {
        service.wait_ready().await?;
    }
    one.wait_for_users().await?;
    two.wait_for_users().await?;
    create_user(&one.address).await?;
    let route = format!(
        "[[gateway.routes]]\npath = '/people/{{id}}'\nurl = 'http://{}'\nrewrite = '/user/{{id}}'\n",
        two.address
    );
    operator.put("gateway", &route)?;
    let found = async || {
        let answer = http_get(&one.address, "/people/1").await.ok()?;
        (answer.status == 200).then_some(())
    };
    wait_until("the route applies", PROPAGATION_TIMEOUT, found).await?;
    get_user(&one.address).await?;

    let endpoints = format!("--endpoints={}", f.cluster.endpoints());
    let list = |more: &[&str]| -> Result<String> {
        let output = catena()?.run(&[&["routes", &endpoints], more].concat())?;
        let output = output.ok()?;
        Ok(output.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let configured = format!("* * /people/{{id}} http://{} 1", two.address);
    let all = list(&[])?;
    for part in [
        configured.as_str(),
        "GET * /users/{id} built in",
        "maintenance refuses",
    ] {
        ensure!(all.contains(part), "{part}: {all}");
    }
    let titles = "METHOD HOST PATH IF TARGET WEIGHT STATE WHO";
    for (path, row) in [
        ("/people/7", configured.as_str()),
        ("/users/7", "GET * /users/{id} built in"),
    ] {
        let found = list(&["--path", path])?;
        let beginning = format!("{titles} {row} serving anyone Result: served by");
        ensure!(found.starts_with(&beginning), "{found}");
    }

    operator.put_invalid("gateway", &format!("{route}timeout = 'soon'\n"))?;
    let (_, reason) = operator
        .wait_for_state("gateway", &one, "app.toml", "2 rejected")
        .await?;
    let expected = "gateway.routes.0.timeout: expected a duration above 0, such as 3s";
    ensure!(reason.contains(expected), "{reason}");
    ensure!(http_get(&one.address, "/people/1").await?.status == 200);
    operator.clean_up(f, vec![two, one, user]).await
}

async fn cached_documents_apply_while_the_store_is_down(f: &mut Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    let cache_file = operator.dir.path().join("cache").display().to_string();
    let cache_file = format!("--cache-file={cache_file}");
    let gateway = operator.start("gateway", &[&cache_file]).await?;
    operator.put("gateway", "[gateway]\nbody-bytes-max = 256\n")?;
    wait_for_status(&gateway, 300, 413).await?;

    let (code, printed) = gateway.running.terminate().await?;
    ensure!(code == 0, "{printed}");
    f.cluster.members[0].kill()?;
    let again = operator.start("gateway", &[&cache_file]).await?;
    wait_for_status(&again, 300, 413).await?;

    // The limit applies a moment before the gateway admits requests.
    wait_for_status(&again, 200, 400).await?;
    f.cluster.start_all().await?;
    operator.put("gateway", "[gateway]\nbody-bytes-max = 128\n")?;
    wait_for_status(&again, 200, 413).await?;
    operator.clean_up(f, vec![again]).await
}
