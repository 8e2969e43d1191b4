//! Classifies the error codes of databases, Redis and AWS, without depending on a driver.
//!
//! An ignored database error keeps its kind, so that the agent can count it if the policy's `exceptions` list names it.

use crate::wire::{CallReport, Outcome};

impl CallReport {
    /// Classifies a database error by its SQLSTATE and the server's message. Lost connections, timeouts, shutdowns and
    /// exhausted resources count. Constraint violations, bad statements and other answers are ignored.
    ///
    /// ```
    /// use breaker_client::{CallReport, Outcome};
    ///
    /// assert_eq!(CallReport::of_sqlstate("23505", "duplicate key").outcome, Outcome::Ignored);
    /// assert_eq!(CallReport::of_sqlstate("53300", "too many clients"), CallReport::failure("sql_53300"));
    /// ```
    #[must_use]
    pub fn of_sqlstate(sqlstate: &str, message: &str) -> Self {
        let state = sqlstate.to_ascii_lowercase();
        let kind = format!("sql_{state}");
        let malformed = ["bind message", " in message", "invalid message format"];
        match (state.get(..2).filter(|_| state.len() == 5), state.as_str()) {
            (_, "57014") if message.contains("user request") => Self::of(Outcome::Abandoned),
            (_, "57014" | "hyt00" | "hyt01") => Self::of(Outcome::Timeout),
            // PostgreSQL uses this state for wrong parameters or a NUL in a statement, and PgBouncer for a lost server.
            (_, "08p01") if malformed.iter().any(|text| message.contains(text)) => ignored(kind),
            (_, "53400" | "57p05") => ignored(kind),
            (Some("08"), _) => Self::failure("connect"),
            (Some("53" | "57" | "58" | "xx"), _) | (_, "hy001") => Self::failure(kind),
            _ => ignored(kind),
        }
    }

    /// Classifies an error number of MySQL or MariaDB, which is more exact than their SQLSTATE.
    #[must_use]
    pub fn of_mysql(number: u16) -> Self {
        let kind = format!("mysql_{number}");
        match number {
            1021 | 1030 | 1037 | 1040 | 1041 | 1047 | 1053 | 1114 | 1135 | 1203 | 1226 | 1927 => Self::failure(kind),
            2002 | 2003 | 2005 | 2006 | 2013 | 2055 => Self::failure("connect"),
            1969 | 3024 => Self::of(Outcome::Timeout),
            1317 => Self::of(Outcome::Abandoned),
            _ => ignored(kind),
        }
    }

    /// Classifies an error reply of Redis, which begins with a prefix such as `WRONGTYPE` or `OOM`.
    #[must_use]
    pub fn of_redis(reply: &str) -> Self {
        let prefix =
            reply.split(|c: char| !c.is_ascii_uppercase()).next().filter(|word| word.len() > 1).unwrap_or("ERR");
        let kind = format!("redis_{}", prefix.to_ascii_lowercase());
        match prefix {
            "BUSY" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS" | "OOM" => Self::failure(kind),
            _ if reply.starts_with("ERR max number of clients") => Self::failure("connect"),
            _ => ignored(kind),
        }
    }

    /// Classifies an error of an AWS service. A throttling code counts as a 429, and any other as its HTTP status.
    #[must_use]
    pub fn of_aws(code: &str, status: u16) -> Self {
        Self::of_status(if AWS_THROTTLING.contains(&code) { 429 } else { status })
    }
}

pub(super) fn ignored(kind: String) -> CallReport {
    CallReport { kind: Some(kind), ..CallReport::of(Outcome::Ignored) }
}

/// The messages of tokio-postgres and sqlx for a missing row, which has no code.
pub(super) const NO_ROWS: [&str; 2] = ["query returned an unexpected number of rows", "no rows returned by a query"];

/// Their messages for a value that does not fit its parameter or column.
pub(super) const WRONG_TYPE: [&str; 3] =
    ["error serializing parameter", "error deserializing column", "error occurred while decoding column"];

const AWS_THROTTLING: [&str; 13] = [
    "BandwidthLimitExceeded",
    "EC2ThrottledException",
    "LimitExceededException",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
];
