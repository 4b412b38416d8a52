//! Each visit earns a user 10 points, exactly once. Try
//! `curl -X POST http://127.0.0.1:8091/visits/7 -H 'content-type: application/json'`, then
//! `curl http://127.0.0.1:8091/points/7`.

use catena_app::{
    App, Result, StartError, Success,
    axum::{
        Router,
        extract::{Path, State},
        routing::{get, post},
    },
    data::{Message, Tables, Transaction, now_ms, values},
    queue::{Handler, Messaging, async_trait},
};

/// Opens the database and the queue, starts the consumer, and returns the routes.
pub(crate) async fn start(app: &App) -> Result<Router, StartError> {
    let messaging = app.messaging(&TABLES).await?;
    messaging.consume("visits", AddPoints)?;
    Ok(Router::new()
        .route("/visits/{user}", post(visit))
        .route("/points/{user}", get(points))
        .with_state(messaging))
}

async fn points(messaging: State<Messaging>, Path(user): Path<i64>) -> Result<Success<i64>> {
    let read = "SELECT total FROM points WHERE user_id = ?";
    let rows = messaging.database().query(read, values![user]).await?;
    let total = rows.first().map_or(Ok(0), |row| row.integer(0))?;
    Ok(Success::new(total))
}

const TABLES: Tables = Tables::new("points", MIGRATIONS);
const MIGRATIONS: &[&str] = &[
    "CREATE TABLE visits (id {serial}, user_id BIGINT NOT NULL, time_ms BIGINT NOT NULL)",
    "CREATE TABLE points (user_id {id}, total BIGINT NOT NULL)",
];

async fn visit(messaging: State<Messaging>, Path(user): Path<i64>) -> Result<Success<()>> {
    messaging.check_capacity()?;
    let mut tx = messaging.database().begin().await?;
    let insert = "INSERT INTO visits (user_id, time_ms) VALUES (?, ?)";
    tx.execute(insert, values![user, now_ms()]).await?;
    tx.publish(Message::json("visits", user.to_string(), &user)?)?;
    tx.commit().await.map(Success::new)
}

struct AddPoints;

#[async_trait]
impl Handler for AddPoints {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let user: i64 = message.parse()?;
        let create = "INSERT INTO points (user_id, total) VALUES (?, 0)";
        tx.insert_new(create, values![user]).await?;
        let add = "UPDATE points SET total = total + 10 WHERE user_id = ?";
        tx.execute(add, values![user]).await.map(drop)
    }
}
