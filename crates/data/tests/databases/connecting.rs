//! Logins, TLS, and the messages of a start that fails.

use std::{env, net::Ipv4Addr, process::Command, time::Duration};

use anyhow::{Result, ensure};
use catena_data::{DB_BUSY, DB_NOT_WRITABLE, DB_POOL_EXHAUSTED, Database, Tables, values};
use catena_middleware::{Error, reasons};
use catena_util::task::spawn;
use framework::{
    Authority, case, free_port,
    programs::{DatabaseKind, DatabaseServer},
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use crate::{
    Backend, Case,
    backend::{ITEMS, check_refused, connect, integers, name_in, retry},
};

pub(crate) const CASES: &[Case] = &[
    case!(a_slow_login_fails_neither_the_start_nor_all_requests),
    case!(the_first_login_works_with_and_without_tls),
    case!(the_certificate_of_the_server_is_verified),
    case!(a_file_of_authorities_replaces_those_of_the_system),
    case!(a_server_at_its_limit_gives_503),
    case!(a_failed_start_names_its_cause),
    case!(parameters_without_effect_are_refused),
    case!(a_read_only_server_is_reported),
    case!(a_silent_client_loses_its_locks),
];

const NO_TABLES: Tables = Tables::new("test", &[]);

/// The values of `ssl-mode`: off, required, verifying the authority, and verifying the name too.
fn tls_modes(backend: &Backend) -> [&'static str; 4] {
    match backend.kind {
        Some(DatabaseKind::Postgres) => ["disable", "require", "verify-ca", "verify-full"],
        _ => ["disabled", "required", "verify_ca", "verify_identity"],
    }
}

async fn is_encrypted(backend: &Backend, database: &Database) -> Result<bool> {
    if backend.kind == Some(DatabaseKind::Postgres) {
        let count = "SELECT COUNT(*) FROM pg_stat_ssl WHERE ssl AND pid = pg_backend_pid()";
        return Ok(integers(database, count).await? == [1]);
    }
    let rows = database
        .query("SHOW SESSION STATUS LIKE 'Ssl_cipher'", values![])
        .await?;
    Ok(!rows[0].text(1)?.is_empty())
}

async fn a_slow_login_fails_neither_the_start_nor_all_requests(backend: &Backend) -> Result<()> {
    let (url, port) = (backend.url().await?, backend.server().await?.port());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let url = url.replace(
        &format!("127.0.0.1:{port}"),
        &listener.local_addr()?.to_string(),
    );

    spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            spawn(async move {
                tokio::time::sleep(Duration::from_millis(1200)).await;
                let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
                client.set_nodelay(true).and(server.set_nodelay(true))?;
                copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    let database = Database::connect(&url, &ITEMS).await?;

    // These need more connections than the start has left, and each login outlasts a request's wait.
    let mut open = Vec::new();
    for _ in 0..5 {
        open.push(retry(async || database.begin().await).await?);
    }
    drop(open);

    let count = "SELECT COUNT(*) FROM items";
    assert_eq!(integers(&database.patient(), count).await?, [0]);
    Ok(())
}

/// MySQL sees the password only at a user's first login: through TLS, or encrypted with RSA.
async fn the_first_login_works_with_and_without_tls(backend: &Backend) -> Result<()> {
    let [off, required, ..] = tls_modes(backend).map(|mode| format!("?ssl-mode={mode}"));
    for (parameters, expected) in [(off, false), (required, true), (String::new(), true)] {
        let database = connect(&(backend.url().await? + &parameters), &NO_TABLES).await?;
        assert_eq!(
            is_encrypted(backend, &database).await?,
            expected,
            "{parameters}"
        );
    }

    if backend.kind == Some(DatabaseKind::MySql) {
        let plugins = "SELECT DISTINCT plugin FROM mysql.user WHERE user LIKE 'db%'";
        assert_eq!(
            backend.server().await?.execute(plugins)?,
            "caching_sha2_password"
        );
    }
    Ok(())
}

async fn the_certificate_of_the_server_is_verified(backend: &Backend) -> Result<()> {
    let (url, [.., authority_only, full]) = (backend.url().await?, tls_modes(backend));
    let right = backend.server().await?.authority().display().to_string();
    let open = async |host: &str, mode: &str, authority: &str| {
        let url = format!(
            "{}?ssl-mode={mode}&ssl-ca={authority}",
            url.replace("127.0.0.1", host)
        );
        Database::connect(&url, &NO_TABLES).await
    };
    assert!(is_encrypted(backend, &open("127.0.0.1", full, &right).await?.patient()).await?);

    open("localhost", authority_only, &right).await?;
    check_refused(open("localhost", full, &right).await, "not valid for name")?;

    let wrong = Authority::new("another")?;
    for mode in [authority_only, full] {
        let refused = open("127.0.0.1", mode, &wrong.path("ca.pem")).await;
        check_refused(refused, "set ssl-ca to the certificate of the authority")?;
    }

    // `mysql` verifies if it gets only the file, and `psql` does so in the mode `require`.
    let implied = match backend.kind {
        Some(DatabaseKind::Postgres) => "sslmode=require&connect_timeout=60&sslrootcert",
        _ => "connect-timeout=60&ssl-ca",
    };
    connect(&format!("{url}?{implied}={right}"), &NO_TABLES).await?;

    let refused = format!("{url}?{implied}={}", wrong.path("ca.pem"));
    check_refused(Database::connect(&refused, &NO_TABLES).await, "trusted")?;
    let missing = open("127.0.0.1", full, &wrong.path("missing.pem")).await;
    check_refused(missing, "cannot read the file in ssl-ca")
}

/// The case runs again in a process whose system trusts the server's authority.
async fn a_file_of_authorities_replaces_those_of_the_system(backend: &Backend) -> Result<()> {
    const URL: &str = "CATENA_TEST_URL";

    let Ok(url) = env::var(URL) else {
        let kind = format!("{:?}", backend.server().await?.kind()).to_lowercase();
        let name = "connecting::a_file_of_authorities_replaces_those_of_the_system";
        let output = Command::new(env::current_exe()?)
            .args(["--exact", &format!("{kind}::{name}")])
            .env(URL, backend.url().await?)
            .env("SSL_CERT_FILE", backend.server().await?.authority())
            .output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(printed.contains(" 1 passed"), "{printed}");
        return Ok(());
    };

    let ([.., authority_only, full], other) = (tls_modes(backend), Authority::new("another")?);
    for mode in [authority_only, full] {
        let url = format!("{url}?ssl-mode={mode}");
        connect(&url, &NO_TABLES).await?;
        let own = format!("{url}&ssl-ca={}", other.path("ca.pem"));
        check_refused(Database::connect(&own, &NO_TABLES).await, "trusted")?;
        let stranger = url.replace("127.0.0.1", "localhost");
        let refused = Database::connect(&stranger, &NO_TABLES).await;
        check_refused(refused, "not valid for name")?;
    }
    Ok(())
}

async fn a_server_at_its_limit_gives_503(backend: &Backend) -> Result<()> {
    let (url, server) = (backend.url().await?, backend.server().await?);
    let database = Database::connect(&url, &ITEMS).await?;
    server.execute(&match server.kind() {
        DatabaseKind::Postgres => format!("ALTER ROLE {} CONNECTION LIMIT 1", name_in(&url)),
        _ => format!("ALTER USER {} WITH MAX_USER_CONNECTIONS 1", name_in(&url)),
    })?;

    let mut open = Vec::new();
    let refused = loop {
        match database.begin().await {
            Ok(tx) => open.push(tx),
            // On a busy machine, the server's answer can come too late.
            Err(error) if error.causes().is_some_and(|it| it.contains("timed out")) => {}
            Err(error) => break error,
        }
    };

    assert!(refused.is(&DB_POOL_EXHAUSTED), "{refused:?}");
    assert!(refused.retry_after().is_some());
    drop(open);
    retry(async || database.ping().await).await
}

async fn a_failed_start_names_its_cause(backend: &Backend) -> Result<()> {
    let (url, port) = (backend.url().await?, backend.server().await?.port());
    let (login, database) = match backend.kind {
        Some(DatabaseKind::Postgres) => ("password authentication failed", "_x\" does not exist"),
        _ => ("(using password: YES)", "to database"),
    };

    let closed = format!("127.0.0.1:{}", free_port());
    let refused = format!("{closed}: Connection refused");
    for (url, expected) in [
        (
            url.replace(&format!("127.0.0.1:{port}"), &closed),
            &*refused,
        ),
        (url.replace('@', "x@"), login),
        (url.replace('@', "/x@"), "percent-encoded"),
        (format!("{url}_x"), database),
    ] {
        check_refused(Database::connect(&url, &NO_TABLES).await, expected)?;
    }
    Ok(())
}

async fn parameters_without_effect_are_refused(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    for (parameter, expected) in [
        (
            format!("pass={}", DatabaseServer::PASSWORD),
            "unknown parameter \"pass\"",
        ),
        (
            format!("ssl-ca=ca.pem&ssl-mode={}", tls_modes(backend)[0]),
            "has no effect",
        ),
    ] {
        let url = format!("{url}?{parameter}");
        check_refused(Database::connect(&url, &NO_TABLES).await, expected)?;
        check_refused(Database::open(&url, &NO_TABLES).await, expected)?;
    }
    Ok(())
}

/// As a replica is. A service starts on it, and reads.
async fn a_read_only_server_is_reported(backend: &Backend) -> Result<()> {
    let server = DatabaseServer::start(backend.server().await?.kind()).await?;
    let url = server.create_database()?;
    if server.kind() != DatabaseKind::Postgres {
        // The server lets such an account write while it is read-only.
        let user = url.split(['/', ':']).nth(3).unwrap_or_default();
        server.execute(&format!("GRANT ALL ON *.* TO {user}"))?;
    }

    connect(&url, &ITEMS).await?;
    server.execute(match server.kind() {
        DatabaseKind::Postgres => "ALTER ROLE ALL SET default_transaction_read_only = on",
        DatabaseKind::MySql | DatabaseKind::MariaDb => "SET GLOBAL read_only = ON",
    })?;

    let database = connect(&url, &ITEMS).await?;
    let refused = database
        .execute("INSERT INTO items VALUES (1, 0)", values![])
        .await;
    assert!(
        refused
            .as_ref()
            .is_err_and(|error| error.is(&DB_NOT_WRITABLE)),
        "{refused:?}"
    );
    assert_eq!(
        integers(&database, "SELECT COUNT(*) FROM items").await?,
        [0]
    );

    // On PostgreSQL, only new connections can write again, as after a failover.
    server.execute(match server.kind() {
        DatabaseKind::Postgres => {
            "BEGIN READ WRITE; ALTER ROLE ALL SET default_transaction_read_only = off; COMMIT"
        }
        DatabaseKind::MySql | DatabaseKind::MariaDb => "SET GLOBAL read_only = OFF",
    })?;

    retry(async || {
        database
            .insert_new("INSERT INTO items VALUES (1, 0)", values![])
            .await
    })
    .await?;
    Ok(())
}

/// As a machine that is lost in a transaction. Meanwhile, others get an error that they can repeat.
async fn a_silent_client_loses_its_locks(backend: &Backend) -> Result<()> {
    let (database, insert) = (
        backend.open(&ITEMS).await?,
        "INSERT INTO items VALUES (1, ?)",
    );
    let mut silent = database.begin().await?;
    silent.execute(insert, values![1]).await?;

    let mut errors = Vec::new();
    while let Err(error) = database.insert_new(insert, values![2]).await {
        errors.push(error);
    }

    // On a busy machine, the time limit of the statement can come first.
    let is_expected = |error: &Error| error.is(&DB_BUSY) || error.is(&reasons::DEADLINE_EXCEEDED);
    assert!(errors.iter().all(is_expected), "{errors:?}");
    assert!(silent.commit().await.is_err());
    assert_eq!(integers(&database, "SELECT amount FROM items").await?, [2]);
    Ok(())
}
