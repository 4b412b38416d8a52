//! The SQL statements. Queries for users return the fields of a [`User`](super::User), in their order.

pub(super) const TABLE: &str = "users";

pub(super) const GET: &str = "SELECT id, name, email, age FROM users WHERE id = ?";

pub(super) const LIST: &str =
    "SELECT id, name, email, age FROM users WHERE id > ? ORDER BY id LIMIT ?";

pub(super) const HIGHEST_ID: &str = "SELECT id FROM users ORDER BY id DESC LIMIT 1";

pub(super) const CREATE: &str =
    "INSERT INTO users (name, email, email_key, age) VALUES (?, ?, ?, ?)";

pub(super) const UPDATE: &str = "UPDATE users SET name = COALESCE(?, name), email = COALESCE(?, email), email_key = COALESCE(?, email_key), age = CASE WHEN ? = 1 THEN NULL ELSE COALESCE(?, age) END WHERE id = ?";

pub(super) const DELETE: &str = "DELETE FROM users WHERE id = ?";
