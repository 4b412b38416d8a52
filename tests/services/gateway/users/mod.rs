//! The user API behind the gateway: on SQLite ([`api`]), on database servers ([`databases`]), in the
//! store ([`in_store`]), and with instances whose databases differ ([`database_identity`]). [`sign_ups`]
//! has the ids and the retries of new users.

mod api;
mod database_identity;
mod databases;
mod in_store;
mod instance;
mod sign_ups;
