//! The SQL statements. Parameters are bound in the order in which they appear.

use catena_data::Statement;

pub(super) const GET: Statement = Statement {
    numbered: "SELECT id, name, email, age FROM users WHERE id = $1",
    positional: "SELECT id, name, email, age FROM users WHERE id = ?",
};

pub(super) const LIST: Statement = Statement {
    numbered: "SELECT id, name, email, age FROM users WHERE id > $1 ORDER BY id LIMIT $2",
    positional: "SELECT id, name, email, age FROM users WHERE id > ? ORDER BY id LIMIT ?",
};

/// MySQL does not support `RETURNING`, and reports the new id instead.
pub(super) const CREATE: Statement = Statement {
    numbered: "INSERT INTO users (name, email, email_key, age) VALUES ($1, $2, $3, $4) RETURNING id, name, email, age",
    positional: "INSERT INTO users (name, email, email_key, age) VALUES (?, ?, ?, ?)",
};

/// MySQL and MariaDB do not support `RETURNING` for updates, so the user is read afterwards.
pub(super) const UPDATE: Statement = Statement {
    numbered: "UPDATE users SET name = COALESCE($1, name), email = COALESCE($2, email), email_key = COALESCE($3, email_key), age = CASE WHEN $4 THEN NULL ELSE COALESCE($5, age) END WHERE id = $6 RETURNING id, name, email, age",
    positional: "UPDATE users SET name = COALESCE(?, name), email = COALESCE(?, email), email_key = COALESCE(?, email_key), age = CASE WHEN ? THEN NULL ELSE COALESCE(?, age) END WHERE id = ?",
};

pub(super) const DELETE: Statement = Statement {
    numbered: "DELETE FROM users WHERE id = $1",
    positional: "DELETE FROM users WHERE id = ?",
};
