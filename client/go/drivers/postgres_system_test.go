//go:build system

package drivers

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

func settings(t *testing.T) string {
	return "host=127.0.0.1 sslmode=disable port=" + portOf(t, "PGPORT") + " "
}

func open(t *testing.T, driver, further string) *sql.DB {
	db := testkit.Must(sql.Open(driver, settings(t)+further))
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func query(db *sql.DB, statement string, arguments ...any) call {
	return func(ctx context.Context) error {
		return db.QueryRowContext(ctx, statement, arguments...).Scan(new(int))
	}
}

func TestDatabaseSQL(t *testing.T) {
	for driver, terminated := range map[string]string{"pgx": "failure sql_57p01", "postgres": "failure connect"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			db, name := open(t, driver, ""), "go_"+driver
			testkit.Must(db.Exec("create table " + name + " (id int primary key); create role " + name + " login connection limit 0"))
			defer func() { testkit.Must(db.Exec("drop table " + name + "; drop role " + name)) }()
			refusing, hanging := brokenPorts(t)
			expect(t, "success", query(db, "select 503 as status_code"))
			expect(t, "ignored sql_23505", query(db, "insert into "+name+" values (1), (1)"))
			expect(t, "ignored sql_42601", query(db, "selec"))
			expect(t, "ignored no_rows", query(db, "select 1 where false"))
			expect(t, "ignored misuse", query(db, "select null"))
			expect(t, "ignored misuse", query(db, "select $1::int", struct{}{}))
			expect(t, terminated, query(db, "select pg_terminate_backend(pg_backend_pid())::int, pg_sleep(20)"))
			expect(t, "failure connect", query(open(t, driver, "port="+refusing), "select 1"))
			expect(t, "failure sql_53300", query(open(t, driver, "user="+name), "select 1"))
			expect(t, "timeout", query(open(t, driver, "statement_timeout=50"), "select pg_sleep(20)"))
			expect(t, "timeout", query(open(t, driver, "connect_timeout=1 port="+hanging), "select 1"))
			expectInterruptions(t, query(db, "select pg_sleep(20)"))
		})
	}
}

// lib/pq returns the same error for a deadline as for a cancellation, so the agent judges it by its duration.
func TestDeadlineInsideAGuardRunsTheFallback(t *testing.T) {
	t.Parallel()
	for driver, result := range map[string]string{"pgx": "timeout", "postgres": "abandoned"} {
		agent, client := testkit.Connect(t, testkit.Policy{})
		slow := query(open(t, driver, "connect_timeout=20"), "select pg_sleep(20)")
		_, err := breakerd.DoWithFallback(t.Context(), client.Service("db"), func(ctx context.Context) (int, error) {
			ctx, cancel := context.WithTimeout(ctx, 2*testkit.Stall)
			defer cancel()
			return 0, slow(ctx)
		}, func(error) (int, error) { return 0, nil })
		if err != nil {
			t.Error(driver, err)
		}
		testkit.ExpectResults(t, agent, client, result)
	}
}

func TestRowsAndTransactionsOutliveThePolicyTimeout(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"pgx", "postgres"} {
		agent, client := testkit.Connect(t, testkit.Policy{Timeout: 1500 * time.Millisecond})
		db, service, count := open(t, driver, ""), client.Service("db"), 0
		rows := testkit.Must(breakerd.Do(t.Context(), service, func(ctx context.Context) (*sql.Rows, error) {
			return db.QueryContext(ctx, "select generate_series(1, 10000)")
		}))
		tx := testkit.Must(breakerd.Do(t.Context(), service, func(ctx context.Context) (*sql.Tx, error) { return db.BeginTx(ctx, nil) }))
		_, _ = breakerd.Do(t.Context(), service, func(ctx context.Context) (sql.Result, error) { return db.ExecContext(ctx, "select pg_sleep(20)") })
		for rows.Next() {
			count++
		}
		if err := tx.Commit(); err != nil || count != 10000 {
			t.Error(driver, count, rows.Err(), err)
		}
		testkit.ExpectResults(t, agent, client, "success success timeout")
	}
}

func TestPgx(t *testing.T) {
	connection := testkit.Must(pgx.Connect(background, settings(t)))
	query := func(statement string) call {
		return func(ctx context.Context) error { return connection.QueryRow(ctx, statement).Scan(new(int)) }
	}
	expect(t, "ignored no_rows", query("select 1 where false"))
	expect(t, "ignored sql_22012", query("select 1 / 0"))
	expect(t, "ignored misuse", query("select 'a'"))
	expect(t, "failure sql_57p01", query("select pg_terminate_backend(pg_backend_pid()), pg_sleep(20)"))
	expect(t, "failure connect", query("select 1"))
}
