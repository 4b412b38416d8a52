//! The user API behind the gateway: on SQLite ([`api`]), on database servers ([`databases`]), in the
//! store ([`in_store`]), with instances whose databases differ ([`database_identity`]), and after a
//! restore of the database ([`high_water_mark`], [`incarnations`]).

mod api;
mod database_identity;
mod databases;
mod high_water_mark;
mod in_store;
mod incarnations;
mod instance;
