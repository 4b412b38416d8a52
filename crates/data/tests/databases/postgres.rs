//! What only PostgreSQL has: the rules of `psql` for TLS and for several hosts, and PgBouncer.

use std::fs;

use anyhow::Result;
use catena_data::{Access, DB_NOT_WRITABLE, Database, values};
use framework::{
    case, free_port,
    programs::{DatabaseKind, DatabaseServer, PgBouncer},
    wait_until,
};

use crate::{
    Backend, Case, TIMEOUT,
    backend::{ITEMS, check_refused, connect, integers, name_in},
};

pub(crate) const CASES: &[Case] = &[
    case!(tls_follows_the_rules_of_psql),
    case!(a_session_follows_a_failover),
    case!(a_pooler_that_shares_sessions_is_refused),
];

/// Made with the commands in PostgreSQL's manual and OpenSSL 3.0, for the common name `localhost`.
const CERTIFICATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/databases/certificates");

async fn is_encrypted(url: &str) -> Result<bool> {
    let count = "SELECT COUNT(*) FROM pg_stat_ssl WHERE ssl AND pid = pg_backend_pid()";
    Ok(integers(&connect(url, &ITEMS).await?, count).await? == [1])
}

async fn tls_follows_the_rules_of_psql(_: &Backend) -> Result<()> {
    let server = DatabaseServer::start(DatabaseKind::Postgres).await?;
    let url = server.create_database()?.replace("127.0.0.1", "localhost");
    let reload = async |url: &str, expected: bool| {
        server.execute("SELECT pg_reload_conf()")?;
        let is_reloaded = async || is_encrypted(url).await.ok().filter(|it| *it == expected);
        wait_until("the server has read its files", TIMEOUT, is_reloaded).await
    };

    let file = |name: &str| format!("{CERTIFICATES}/{name}.pem");
    fs::write(server.path("server.key"), fs::read(file("key"))?)?;
    for (certificate, right, wrong) in [
        ("version-1", "authority", "self-signed"),
        ("self-signed", "self-signed", "authority"),
    ] {
        fs::write(server.path("server.pem"), fs::read(file(certificate))?)?;
        let verified = |mode, root| format!("{url}?sslmode={mode}&sslrootcert={}", file(root));
        reload(&verified("verify-full", right), true).await?;
        assert!(is_encrypted(&url).await?);
        let other_name = verified("verify-full", right).replace("localhost", "127.0.0.1");
        let refused = Database::connect(&other_name, &ITEMS).await;
        check_refused(refused, "not valid for name")?;
        let refused = Database::connect(&verified("verify-ca", wrong), &ITEMS).await;
        check_refused(refused, "trusted")?;
    }

    for (kind, mode, expected) in [("hostssl", "allow", true), ("hostnossl", "prefer", false)] {
        let rules = format!("local all all trust\n{kind} all all all trust\n");
        fs::write(server.path("data/pg_hba.conf"), rules)?;
        reload(&format!("{url}?sslmode={mode}"), expected).await?;
    }

    let refused = Database::connect(&format!("{url}?sslmode=require"), &ITEMS).await;
    check_refused(refused, "no pg_hba.conf entry")
}

/// The user service runs its statements in sessions. Connections that were opened while the role
/// was read-only stay so, like those to a former primary.
async fn a_session_follows_a_failover(backend: &Backend) -> Result<()> {
    let (url, server) = (backend.url().await?, backend.server().await?);
    connect(&url, &ITEMS).await?;
    let set_read_only = |value: &str| {
        let role = name_in(&url);
        server.execute(&format!(
            "ALTER ROLE {role} SET default_transaction_read_only = {value}"
        ))
    };

    let two_hosts = url.replace('@', &format!("@127.0.0.1:{},", free_port()));
    let primary = format!("{two_hosts}?target_session_attrs=read-write");
    set_read_only("on")?;
    assert!(Database::connect(&primary, &ITEMS).await.is_err());

    let database = connect(&two_hosts, &ITEMS).await?;
    set_read_only("off")?;
    connect(&primary, &ITEMS).await?;

    let insert = async || {
        let mut session = database.acquire(Access::Write).await?;
        session
            .execute("INSERT INTO items VALUES (1, 0)", values![])
            .await
    };
    assert!(
        insert()
            .await
            .is_err_and(|error| error.is(&DB_NOT_WRITABLE))
    );
    assert_eq!(insert().await?, 1);
    Ok(())
}

async fn a_pooler_that_shares_sessions_is_refused(backend: &Backend) -> Result<()> {
    let pooler = PgBouncer::start(backend.server().await?, "transaction").await?;
    let url = pooler.url(&backend.url().await?);
    check_refused(Database::connect(&url, &ITEMS).await, "pool_mode=session")
}
