package breakerd_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"syscall"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// These types have the shapes of the drivers' errors.
type (
	pgError    struct{ code, message string }
	mysqlError struct {
		Number   uint16
		SQLState [5]byte
	}
	sqliteError struct{ Code, ExtendedCode int }
	redisError  string
	awsError    string
	awsResponse struct {
		error
		status int
	}
	codedError struct{ Code string }
	mongoError struct {
		Code              int
		WriteErrors       []mongoError
		WriteConcernError *mongoError
	}
)

func (e *pgError) Error() string             { return e.message }
func (e *pgError) SQLState() string          { return e.code }
func (*mysqlError) Error() string            { return "mysql" }
func (sqliteError) Error() string            { return "sqlite" }
func (e redisError) Error() string           { return string(e) }
func (redisError) RedisError()               {}
func (e awsError) Error() string             { return string(e) }
func (e awsError) ErrorCode() string         { return string(e) }
func (e awsResponse) Unwrap() error          { return e.error }
func (e awsResponse) HTTPStatusCode() int    { return e.status }
func (mongoError) Error() string             { return "mongo" }
func (mongoError) HasErrorLabel(string) bool { return false }
func (e codedError) Error() string           { return e.Code }

func TestDatabaseErrorsCountAsTheTableSays(t *testing.T) {
	type row struct {
		SQLState, Message, Reply, Kind string
		Code                           any
		Number, Status                 int
		Outcome                        breakerd.Result
	}
	var table struct{ SQL, MySQL, SQLite, Redis, MongoDB, AWS []row }
	testkit.Must(0, json.Unmarshal(testkit.Must(os.ReadFile("../../tests/data/outcomes.json")), &table))
	check := func(rows []row, errorOf func(row) error) {
		if len(rows) == 0 {
			t.Error("a section is missing")
		}
		for _, row := range rows {
			if got := breakerd.OutcomeOfError(fmt.Errorf("sql: %w", errorOf(row))); got.Result != row.Outcome || got.Kind != row.Kind {
				t.Errorf("%v: %v", row, got)
			}
		}
	}
	check(table.SQL, func(r row) error { return &pgError{r.SQLState, r.Message} })
	check(table.MySQL, func(r row) error { return &mysqlError{uint16(r.Number), [5]byte([]byte(r.SQLState))} })
	check(table.SQLite, func(r row) error { code := int(r.Code.(float64)); return sqliteError{code & 0xff, code} })
	check(table.Redis, func(r row) error { return redisError(r.Reply) })
	mongo := func(r row) *mongoError { return &mongoError{Code: int(r.Code.(float64))} }
	check(table.MongoDB, func(r row) error { return mongo(r) })
	check(table.MongoDB, func(r row) error { return mongoError{WriteConcernError: mongo(r)} })
	check(table.MongoDB, func(r row) error { return mongoError{0, []mongoError{*mongo(r), {Code: 1}}, &mongoError{Code: 64}} })
	check(table.AWS, func(r row) error { return awsResponse{awsError(r.Code.(string)), r.Status} })
}

func TestReportsCarryWhatAPolicyCanList(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		own := errors.New("own")
		for index, row := range []struct {
			err  error
			want string
		}{
			{&pgError{code: "23505"}, "ignored|sql_23505|breakerd_test.pgError"},
			{&pgError{code: "HY000"}, "failure|breakerd_test.pgError|breakerd_test.pgError"},
			{fmt.Errorf("order: %w", codedError{"EPIPE"}), "failure|breakerd_test.codedError|breakerd_test.codedError"},
			{fmt.Errorf("order: %w", own), "failure||"},
			{sqliteError{19, 2067}, "ignored|sqlite_19|sqlite_constraint,constraint,integrity_error,breakerd_test.sqliteError"},
			{sqliteError{13, 13}, "failure|sqlite_13|breakerd_test.sqliteError"},
			{errors.New("invalid field"), "failure||"},
			{sql.ErrTxDone, "ignored|misuse|db_misuse,errors.errorString"},
			{&json.UnsupportedValueError{}, "ignored|misuse|db_misuse,json.UnsupportedValueError"},
			{errors.New("duplicated key not allowed"), "ignored|constraint|db_conflict,integrity_error,errors.errorString"},
			{redisError("redis: transaction failed"), "ignored|conflict|db_conflict,optimistic_lock,breakerd_test.redisError"},
			{driver.ErrBadConn, "failure|connect|errors.errorString"},
			{errors.New("record not found"), "ignored|no_rows|errors.errorString"},
			{errors.New("extended protocol limited to 65535 parameters"), "ignored|misuse|db_misuse,errors.errorString"},
			{errors.New("GeoRadius does not support Store or StoreDist"), "failure||"},
			{fmt.Errorf("%w: %w", own, sql.ErrNoRows), "ignored|no_rows|fmt.wrapErrors"},
			{errors.Join(own, sql.ErrTxDone), "failure||"},
			{awsResponse{awsError("SlowDown"), 503}, "throttled|http_429|breakerd_test.awsResponse,http_503,breakerd_test.awsError"},
			{errors.Join(errors.New("duplicated key not allowed"), &pgError{code: "23505"}), "ignored|sql_23505|errors.joinError"},
			{mongoError{Code: 10107}, "ignored|mongo_10107|breakerd_test.mongoError"},
			{errors.New("redis: connection pool timeout"), "timeout|pool_timeout|errors.errorString"},
			{fmt.Errorf("no EC2 IMDS role found, %w", syscall.EHOSTUNREACH), "ignored|no_credentials|fmt.wrapError,syscall.Errno"},
			{statusError(404), "ignored|http_404|"},
			{syscall.ECONNREFUSED, "failure|connect|syscall.Errno,ECONNREFUSED"},
			{syscall.ECONNRESET, "failure|connect|syscall.Errno"},
			{breakerd.WithOutcome(sql.ErrNoRows, breakerd.Outcome{Result: breakerd.Ignored, Kind: "no_rows"}), "ignored||"},
		} {
			_ = fail(context.Background(), client.Service("db"), row.err)
			client.Flush()
			if got := agent.Reports()[index]; got.Result+"|"+got.Kind+"|"+got.Classes != row.want {
				t.Errorf("%v: %v", row.err, got)
			}
		}
	})
}

func TestIgnoredStatusIsReportedUnlessChosen(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		ctx, pay := context.Background(), client.Service("pay")
		_ = fail(ctx, pay, errors.Join(statusError(402)))
		_ = fail(ctx, pay, breakerd.WithOutcome(statusError(402), breakerd.Outcome{Result: breakerd.Ignored, Kind: "http_402"}))
		_, _ = breakerd.Do(ctx, pay, func(ctx context.Context) (bool, error) { return fail(ctx, pay, statusError(403)) == nil, nil })
		_, _ = breakerd.Do(ctx, pay, func(context.Context) (*http.Response, error) { return &http.Response{StatusCode: 408}, nil })
		testkit.Must(pay.Acquire(ctx)).ReportError(statusError(409))
		transport := &breakerd.Transport{Client: client, Base: http.NewFileTransport(http.Dir(t.TempDir()))}
		testkit.Must(statusFrom(&http.Client{Transport: transport}, "http://pay/missing"))
		client.Flush()
		for index, want := range []string{"http_402", "", "http_403", "http_408", "http_409", "http_404"} {
			if got := agent.Reports()[index]; got.Result != "ignored" || got.Kind != want {
				t.Error(got, want)
			}
		}
	})
}
