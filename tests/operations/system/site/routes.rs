//! What the comparison with nginx and Caddy cannot show: built-in services, guards, logs and lost upstreams.

use std::{
    fs,
    io::{BufReader, Read, Write},
    net::TcpStream,
};

use anyhow::{Result, ensure};
use framework::case;
use rustix::process::Signal;

use super::{curl, curl_until, etcdctl, publish, upstream};
use crate::{Case, STEP_TIMEOUT, fixture::Chain, poll};

pub(crate) const CASES: &[Case] = &[
    case!(streams_of_a_frozen_instance_end),
    case!(only_the_offered_services_have_routes_and_names),
    case!(an_absent_built_in_service_counts_in_no_objective),
    case!(no_spelling_avoids_a_guard),
    case!(one_broken_page_does_not_close_the_site),
    case!(the_collector_takes_protobuf_of_zipkin_but_no_form),
    case!(likely_mistakes_are_refused),
    case!(an_unknown_client_passes_no_allow),
    case!(status_shows_a_failing_setting_while_it_lasts),
    case!(the_access_log_has_each_request_without_secrets),
];

/// Starts a gateway with these built-in services and routes.
async fn start(chain: &mut Chain, built_in: &str, routes: &str) -> Result<()> {
    publish(chain, routes).await?;
    chain.set("gateway-built-in", built_in);
    chain.add("gateway", &["gateway"])?;
    curl_until(&format!("{}/readyz", chain.gateway.address), "1 200")
        .await
        .map(drop)
}

/// Each row has a path with options of curl, and texts of the response. `!` marks a text that is absent.
fn check(chain: &Chain, rows: &[(&str, &[&str])]) -> Result<()> {
    for (request, texts) in rows {
        let response = curl(&format!("{}{request}", chain.gateway.address))?;
        for text in *texts {
            let is_found = response.contains(text.trim_start_matches('!'));
            ensure!(
                is_found != text.starts_with('!'),
                "{request}: {text}: {response}"
            );
        }
    }
    Ok(())
}

async fn only_the_offered_services_have_routes_and_names(chain: &mut Chain) -> Result<()> {
    let file = chain.path("app.yaml");
    fs::write(&file, "log: { level: debug }")?;
    let put = format!("ctl config put user app.yaml {file}");
    chain.catena(&put).await?.err()?;
    chain.add("console", &["console"])?;
    start(
        chain,
        "inventory",
        "{ path: /products, methods: [POST], status: 201 }",
    )
    .await?;

    check(
        chain,
        &[
            ("/users/1", &["1 404"]),
            ("/chat", &["1 404"]),
            ("/orders", &["1 404"]),
            ("/products/tea", &["1 503"]),
            ("/products", &["1 405", "allow: POST"]),
            (
                "/openapi.json",
                &["/products", "!/users", "!/chat", "!/balance"],
            ),
        ],
    )?;

    poll("the name is free", async || {
        chain.catena(&put).await.ok()?.ok().ok()
    })
    .await?;

    let routes = chain.catena("routes").await?.ok()?;
    ensure!(
        routes.contains("/products/") && !routes.contains(" /users") && !routes.contains("/orders"),
        "{routes}"
    );

    let page = curl_until(
        &format!("{}/console/orders", chain.address("console", "console")),
        "1 404",
    )
    .await?;
    ensure!(!page.contains("href=\"orders"), "{page}");
    Ok(())
}

async fn an_absent_built_in_service_counts_in_no_objective(chain: &mut Chain) -> Result<()> {
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.set("collector-resolution", "1s");
    chain.add("collector", &["collector"])?;
    start(chain, "all", "{ path: /own, service: missing }").await?;
    let with_own = async || {
        check(chain, &[("/products", &["1 503"]), ("/own", &["1 503"])]).ok()?;
        let topology = chain.ctl("topology").await.ok()?.concat();
        topology.contains("missing").then_some(topology)
    };
    let topology = poll("the failures are reported", with_own).await?;
    ensure!(!topology.contains("inventory"), "{topology}");
    Ok(())
}

async fn no_spelling_avoids_a_guard(chain: &mut Chain) -> Result<()> {
    let (url, dir) = (
        format!("url: 'http://{}'", upstream::start()?),
        chain.path(""),
    );
    fs::create_dir(chain.path("www"))?;
    chain.set("gateway-folders", &chain.path("www"));

    let routes = format!(
        "{{ path: /**, {url}, request-headers: {{ set: {{ x-role: guest }} }} }},
         {{ path: /admin/**, {url}, allow: 127.0.1.0/24, deny: [127.0.1.9] }},
         {{ path: /debug/**, status: 404 }},
         {{ path: /admin/open, {url}, allow: '::/0' }},
         {{ path: '/old/{{*rest}}', redirect: '/{{rest}}' }},
         {{ path: /routes.yaml, folder: '{dir}' }},
         {{ path: /assets/**, folder: '{dir}www', response-headers: {{ set: {{ cache-control: max-age=9, x-a: b }} }} }}"
    );

    start(chain, "none", &routes).await?;
    for path in "/admin //admin/a /ADMIN/a /%61dmin /admin%2Fa /admin;x/a".split(' ') {
        check(
            chain,
            &[
                (&format!("{path} -H x-forwarded-for:127.0.1.1"), &["1 403"]),
                (&format!("{path} --interface 127.0.1.9"), &["1 403"]),
                (&format!("{path} --interface 127.0.1.1"), &["1 200"]),
            ],
        )?;
    }

    check(
        chain,
        &[
            ("/admin/open", &["1 200"]),
            ("/debug/a", &["1 404"]),
            ("//debug;x/a", &["1 404"]),
            (
                "/ -H x-role:root -H x_role:root",
                &["x-role: guest", "!root"],
            ),
            ("/old//evil.test?a", &["location: /evil.test?a"]),
            ("/routes.yaml", &["FOLDER_NOT_ALLOWED"]),
            ("/assets/a.js", &["1 404", "x-a: b", "!max-age"]),
        ],
    )
}

async fn an_unknown_client_passes_no_allow(chain: &mut Chain) -> Result<()> {
    chain.set("trusted-proxies", "127.0.0.1");
    start(
        chain,
        "none",
        "{ path: /, status: 200, allow: 127.0.0.0/8 }",
    )
    .await?;
    check(
        chain,
        &[
            ("/", &["1 200"]),
            ("/ -H x-forwarded-for:unknown", &["1 403"]),
            ("/ -H x-real-ip:192.0.2.1", &["1 403"]),
            ("/ -H x-forwarded-proto:https", &["1 403"]),
        ],
    )
}

async fn status_shows_a_failing_setting_while_it_lasts(chain: &mut Chain) -> Result<()> {
    let (auth, folder) = (chain.path("auth.yaml"), chain.path("www"));
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.set("collector-resolution", "1s");
    chain.add("collector", &["collector"])?;

    chain.catena(&format!("ctl auth init {auth}")).await?.ok()?;
    let valid = fs::read(&auth)?;
    chain.set("auth", &auth);
    chain.set("gateway-folders", &chain.path(""));
    start(chain, "none", &format!("{{ path: /, folder: '{folder}' }}")).await?;

    let shows = async |expected: bool| {
        let status = chain.catena("status").await.ok()?.stdout;
        let lines = status.lines().filter(|line| !line.contains("incident"));
        let checks = String::from_iter(lines);
        let found = ["routes.0.folder", "change is rejected"].map(|text| checks.contains(text));
        (found == [expected; 2]).then_some(())
    };
    fs::write(&auth, "auth: { acess: [] }")?;
    poll("both settings fail", async || shows(true).await).await?;

    fs::write(&auth, valid)?;
    fs::create_dir(&folder)?;
    poll("both settings work", async || shows(false).await).await
}

async fn one_broken_page_does_not_close_the_site(chain: &mut Chain) -> Result<()> {
    let urls = format!(
        "'http://{}', 'http://{}'",
        upstream::start()?,
        upstream::start()?
    );
    start(chain, "none", &format!("{{ path: /**, url: [{urls}] }}")).await?;
    check(
        chain,
        &[
            ("/broken#[1-100]", &["1 500", "!1 503"]),
            ("/[1-20]", &["1 200", "!1 503"]),
        ],
    )
}

async fn the_collector_takes_protobuf_of_zipkin_but_no_form(chain: &mut Chain) -> Result<()> {
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.add("collector", &["collector"])?;
    let post = format!(
        "-d @/dev/null {}/api/v2/spans",
        chain.address("collector", "collector")
    );
    curl_until(
        &format!("{post} -H content-type:application/x-protobuf"),
        "1 202",
    )
    .await?;
    curl_until(&post, "1 415").await.map(drop)
}

async fn likely_mistakes_are_refused(chain: &Chain) -> Result<()> {
    for (settings, advice) in [
        (
            "service: a, headers: { Strict-Transport-Security: max-age=1 }",
            "response-headers",
        ),
        (
            "service: a, request-headers: { set: { x-real-ip: $remote_addr } }",
            "{client}",
        ),
        (
            "service: a, response-headers: { set: { content-length: 1 } }",
            "itself",
        ),
        ("service: a, allow: []", "networks"),
        ("service: a, allow: ~", "networks"),
        ("service: a, fallback: /index.html", "`fallback`"),
        ("redirect: 'https://a.test{rest}'", "its host"),
        ("redirect: 'https://a.test$request_uri'", "{path}"),
        (
            "service: a, hosts: [a, b] }, { path: '/{*rest}', service: b, host: b",
            "earlier route",
        ),
    ] {
        let result = publish(chain, &format!("{{ path: '/{{*rest}}', {settings} }}")).await;
        ensure!(
            result
                .as_ref()
                .is_err_and(|error| error.to_string().contains(advice)),
            "{settings}: {result:?}"
        );
    }
    Ok(())
}

async fn the_access_log_has_each_request_without_secrets(chain: &mut Chain) -> Result<()> {
    let (log, url) = (
        chain.path("access.log"),
        format!("http://{}", upstream::start()?),
    );
    chain.set("gateway-access-log", &log);

    let instance = format!(r#""instance":"{url}""#);
    for (format, texts) in [
        (
            "json",
            [
                r#""host":"a.test","method":"GET","path":"/a?n=300&token=(hidden)""#,
                &instance,
            ],
        ),
        (
            "combined",
            [
                r#" +0000] "GET /a?n=300&token=(hidden) HTTP/1.1" 200 "#,
                r#" "-" "a\x22b""#,
            ],
        ),
    ] {
        chain.set("gateway-access-log-format", format);
        start(
            chain,
            "none",
            &format!("{{ host: a.test, path: /a, url: '{url}' }}"),
        )
        .await?;
        fs::rename(&log, chain.path("rotated.log"))?;

        check(
            chain,
            &[(
                r#"/a?n=[1-300]&token=abc -H host:a.test -A a"b"#,
                &["1 200"],
            )],
        )?;

        let complete = async || {
            fs::read_to_string(&log)
                .ok()
                .filter(|lines| lines.matches("/a?n=").count() == 300)
        };
        let lines = poll("the log has all lines", complete).await?;
        ensure!(
            texts.iter().all(|text| lines.contains(text)),
            "{:?}",
            lines.lines().last()
        );
        chain.kill("gateway")?;
    }
    Ok(())
}

async fn streams_of_a_frozen_instance_end(chain: &mut Chain) -> Result<()> {
    let (key, address) = ("/microservices/web/1", upstream::start()?);
    let instance = format!(r#"{{"id":"1","name":"web","endpoints":["http://{address}"]}}"#);
    etcdctl(chain, &format!("put {key} {instance}")).await?;
    chain.add("chat", &["chat"])?;
    chain.set("gateway-unregistered-timeout", "1s");
    start(
        chain,
        "chat",
        "{ path: '/{name}', host: web.test, service: web }",
    )
    .await?;

    let gateway = &chain.gateway.address;
    curl_until(&format!("-H host:web.test {gateway}/a"), "GET /a").await?;

    let open = |path: &str, host: &str| -> Result<_> {
        let mut stream = TcpStream::connect(gateway)?;
        stream.set_read_timeout(Some(STEP_TIMEOUT))?;
        let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: a";
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nhost: {host}\r\n{upgrade}\r\n\r\n"
        )?;
        let mut reader = BufReader::new(stream);
        let head = upstream::read_head(&mut reader)?;
        ensure!(!head.starts_with("HTTP/1.1 5"), "{head}");
        Ok(reader)
    };

    let chat = poll("the chat opens", async || open("/chat", "localhost").ok()).await?;
    let try_again = 1013_u16.to_be_bytes();
    let streams = [
        (open("/socket", "web.test")?, try_again),
        (open("/events", "web.test")?, *b"hi"),
        (chat, try_again),
    ];
    chain.process("chat")?.signal(Signal::STOP)?;
    etcdctl(chain, &format!("del {key}")).await?;

    for (mut stream, expected) in streams {
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest)?;
        let seems_complete = rest.ends_with(b"0\r\n\r\n");
        ensure!(
            rest.windows(2).any(|pair| pair == expected) && !seems_complete,
            "{}",
            rest.escape_ascii()
        );
    }
    Ok(())
}
