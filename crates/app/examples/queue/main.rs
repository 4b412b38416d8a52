//! A service that publishes and consumes messages:
//! `cargo run -p catena-app --example queue --features queue`.
//! `points.rs` has the routes and the consumer.
//!
//! It needs a store: `cargo run -- dev` starts one.

mod points;

use catena_app::{App, Service, Settings, StartError};

#[tokio::main]
pub(crate) async fn main() -> Result<(), StartError> {
    let defaults = Settings::new("points")
        .listen("127.0.0.1:8091")
        .database("sqlite:points-data.db");
    let app = App::from_args(defaults)?;
    let service = Service::new("points").http(points::start(&app).await?);
    app.run(service).await
}
