//! Classifies the error codes of databases, Redis and AWS, without depending on a driver.
//!
//! An ignored database error keeps its kind, so that the agent can count it if the policy's `exceptions` list names it.

use super::error_table::RULES;
use crate::wire::{CallReport, Outcome};

impl CallReport {
    /// Classifies a database error by its SQLSTATE and the server's message. Lost connections, timeouts, shutdowns and
    /// exhausted resources count against the service. Constraint violations, bad statements and other errors are
    /// ignored.
    ///
    /// ```
    /// use breaker_client::{CallReport, Outcome};
    ///
    /// assert_eq!(CallReport::of_sqlstate("23505", "duplicate key").outcome, Outcome::Ignored);
    /// assert_eq!(CallReport::of_sqlstate("53300", "too many clients"), CallReport::failure("sql_53300"));
    /// ```
    #[must_use]
    pub fn of_sqlstate(sqlstate: &str, message: &str) -> Self {
        let code = format!("sql_{}", sqlstate.to_ascii_lowercase());
        let malformed = ["bind message", " in message", "invalid message format"];
        match code.as_str() {
            "sql_57014" if message.contains("user request") => Self::of(Outcome::Abandoned),
            // PostgreSQL uses this state for wrong parameters or a NUL in a statement, and PgBouncer for a lost server.
            "sql_08p01" if malformed.iter().any(|text| message.contains(text)) => ignored(code),
            _ => {
                let class = code.get(.."sql_08".len()).filter(|_| sqlstate.len() == 5);
                by_rule(&code, &code).or_else(|| by_rule(class?, &code)).unwrap_or_else(|| ignored(code))
            }
        }
    }

    /// Classifies an error number of MySQL or MariaDB, which is more exact than their SQLSTATE.
    #[must_use]
    pub fn of_mysql(number: u16) -> Self {
        of_code(format!("mysql_{number}"))
    }

    /// Classifies a primary or extended result code of SQLite.
    #[must_use]
    pub fn of_sqlite(code: i32) -> Self {
        of_code(format!("sqlite_{}", code & 0xff))
    }

    /// Classifies an error reply of Redis, which begins with a prefix such as `WRONGTYPE` or `OOM`.
    #[must_use]
    pub fn of_redis(reply: &str) -> Self {
        if reply.starts_with("ERR max number of clients") {
            return Self::failure("connect");
        }
        let prefix = reply.split(|c: char| !c.is_ascii_uppercase()).next().filter(|word| word.len() > 1);
        of_code(format!("redis_{}", prefix.unwrap_or("err").to_ascii_lowercase()))
    }

    /// Classifies an error code of MongoDB, of a command or of a write.
    #[must_use]
    pub fn of_mongodb(code: i32) -> Self {
        of_code(format!("mongo_{code}"))
    }

    /// Classifies an error of an AWS service. A throttling code counts as a 429, and any other as its HTTP status.
    #[must_use]
    pub fn of_aws(code: &str, status: u16) -> Self {
        by_rule(&format!("aws_{code}"), code).unwrap_or_else(|| Self::of_status(status))
    }
}

pub(super) fn of_code(code: String) -> CallReport {
    by_rule(&code, &code).unwrap_or_else(|| ignored(code))
}

/// Applies the rule that lists `key`, which is the error's code or its class.
fn by_rule(key: &str, code: &str) -> Option<CallReport> {
    let &(outcome, kind, _) = RULES.iter().find(|(_, _, codes)| codes.contains(&key))?;
    let has_kind = !kind.is_empty() || matches!(outcome, Outcome::Failure | Outcome::Throttled | Outcome::Ignored);
    let kind = has_kind.then(|| if kind.is_empty() { code } else { kind }.to_owned());
    Some(CallReport { kind, ..CallReport::of(outcome) })
}

pub(super) fn ignored(kind: String) -> CallReport {
    CallReport { kind: Some(kind), ..CallReport::of(Outcome::Ignored) }
}

/// The messages of tokio-postgres and sqlx for a missing row, which has no code.
pub(super) const NO_ROWS: [&str; 2] = ["query returned an unexpected number of rows", "no rows returned by a query"];

/// Their messages for a value that does not fit its parameter or column.
pub(super) const WRONG_TYPE: [&str; 3] =
    ["error serializing parameter", "error deserializing column", "error occurred while decoding column"];

/// The messages of sqlx, deadpool, bb8 and r2d2 for an exhausted pool.
pub(super) const POOL_TIMEOUT: [&str; 4] = [
    "pool timed out while waiting for an open connection",
    "Timeout occurred while waiting for a slot",
    "Timed out in bb8",
    "timed out waiting for connection",
];

/// The messages of the AWS SDK for missing credentials.
pub(super) const NO_CREDENTIALS: [&str; 2] =
    ["the credential provider was not enabled", "no providers in chain provided credentials"];
