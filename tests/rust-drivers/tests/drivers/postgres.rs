//! sqlx, with the PostgreSQL server of `tests/scripts/with-databases`.

use std::time::Duration;

use breaker_client::testing::FakeAgent;
use breaker_client::{CallReport, Outcome};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection, PgConnection, query};
use tokio::net::{TcpListener, TcpStream};

use crate::{REFUSED, assert_is_in_readme, dead_address, report};

fn of_sqlx<T>(result: &sqlx::Result<T>) -> CallReport {
    match result {
        Err(sqlx::Error::Database(error)) => {
            CallReport::of_sqlstate(&error.code().unwrap_or_default(), error.message())
        }
        Err(sqlx::Error::Io(error)) => CallReport::of_error(error, "connect"),
        other => CallReport::of_result(other),
    }
}

fn server() -> PgConnectOptions {
    assert!(std::env::var_os("PG_CTL").is_some(), "run this with tests/scripts/with-databases");
    PgConnectOptions::new_without_pgpass()
}

async fn connect() -> PgConnection {
    PgConnection::connect_with(&server()).await.unwrap()
}

#[test]
fn the_readme_shows_this_classifier() {
    assert_is_in_readme("of_sqlx", include_str!("postgres.rs"));
}

#[tokio::test]
async fn the_answers_of_a_healthy_database_do_not_trip_its_breaker() {
    let (agent, mut db) = (FakeAgent::new(), connect().await);
    let client = agent.client();
    agent.open_after("users", 1);
    query("CREATE TEMPORARY TABLE users (id int PRIMARY KEY)").execute(&mut db).await.unwrap();
    let insert = "INSERT INTO users VALUES (1) RETURNING id";
    for statement in [insert, insert, "SELECT id FROM users WHERE id = 2", "SELEC", "SELECT 1"] {
        client.call("users", query(statement).fetch_one(&mut db), of_sqlx).await.ok();
    }
    client.flush().await.unwrap();
    let seen: Vec<_> = agent.outcomes("users").into_iter().map(|it| CallReport { duration_us: None, ..it }).collect();
    let [duplicate, missing, invalid] = ["sql_23505", "no_rows", "sql_42601"].map(|it| report(Outcome::Ignored, it));
    assert_eq!(seen, [CallReport::success(), duplicate, missing, invalid, CallReport::success()]);
}

#[tokio::test]
async fn an_exhausted_pool_is_a_timeout() {
    let options = PgPoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(3));
    let pool = options.connect_with(server()).await.unwrap();
    let _held = pool.acquire().await.unwrap();
    assert_eq!(of_sqlx(&query("SELECT 1").execute(&pool).await), report(Outcome::Timeout, "pool_timeout"));
}

#[tokio::test]
async fn a_statement_timeout_is_a_timeout() {
    let mut db = connect().await;
    query("SET statement_timeout = 200").execute(&mut db).await.unwrap();
    assert_eq!(of_sqlx(&query("SELECT pg_sleep(60)").execute(&mut db).await).outcome, Outcome::Timeout);
}

#[tokio::test]
async fn a_terminated_session_fails() {
    let mut db = connect().await;
    let ended = query("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)").execute(&mut db).await;
    assert_eq!(of_sqlx(&ended), CallReport::failure("sql_57p01"));
}

#[tokio::test]
async fn a_lost_connection_fails() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (direct, port) = (server(), listener.local_addr().unwrap().port());
    let relay = tokio::spawn(async move {
        let (mut near, _) = listener.accept().await.unwrap();
        let mut far = TcpStream::connect((direct.get_host(), direct.get_port())).await.unwrap();
        tokio::io::copy_bidirectional(&mut near, &mut far).await
    });
    let mut db = PgConnection::connect_with(&server().port(port)).await.unwrap();
    relay.abort();
    relay.await.unwrap_err();
    assert_eq!(of_sqlx(&query("SELECT 1").execute(&mut db).await), CallReport::failure("connect"));
}

#[tokio::test]
async fn dead_server_is_a_refused_connection_or_a_pool_timeout() {
    let (address, _socket) = dead_address();
    let dead = server().port(address.port());
    assert_eq!(of_sqlx(&PgConnection::connect_with(&dead).await), CallReport::failure(REFUSED));
    let pool = PgPoolOptions::new().acquire_timeout(Duration::from_millis(200)).connect_lazy_with(dead);
    assert_eq!(of_sqlx(&query("SELECT 1").execute(&pool).await), report(Outcome::Timeout, "pool_timeout"));
}
