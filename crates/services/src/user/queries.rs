//! The SQL statements. Queries for users return the fields of a [`User`](super::User), in their order.

/// The table and the columns of a new user.
pub(super) const NEW_ROW: (&str, &str) = ("users", "name, email, email_key, age");

pub(super) const GET: &str = "SELECT id, name, email, age FROM users WHERE id = ?";

pub(super) const LIST: &str =
    "SELECT id, name, email, age FROM users WHERE id > ? ORDER BY id LIMIT ?";

/// How traces show the creation of a user.
pub(super) const CREATE: &str =
    "INSERT INTO users (name, email, email_key, age) VALUES (?, ?, ?, ?)";

pub(super) const UPDATE: &str = "UPDATE users SET name = COALESCE(?, name), email = COALESCE(?, email), email_key = COALESCE(?, email_key), age = CASE WHEN ? = 1 THEN NULL ELSE COALESCE(?, age) END WHERE id = ?";

pub(super) const DELETE: &str = "DELETE FROM users WHERE id = ?";

pub(super) const FIND_ADDRESS: &str = "SELECT id FROM users WHERE email_key = ?";

pub(super) const ADD_RECEIPT: &str =
    "INSERT INTO catena_sign_ups (name, request, time_ms, user_id) VALUES (?, ?, ?, ?)";

pub(super) const GET_RECEIPT: &str =
    "SELECT request, time_ms, user_id FROM catena_sign_ups WHERE name = ?";

pub(super) const DELETE_RECEIPT: &str =
    "DELETE FROM catena_sign_ups WHERE name = ? AND user_id = ?";
