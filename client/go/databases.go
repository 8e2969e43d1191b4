package breakerd

// Errors of database drivers are recognized by their methods, fields and types, so that no driver is a dependency.

import (
	"errors"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const misuse, poolTimeout = "misuse", "pool_timeout"

// databaseKind matches the kinds of this file. A policy's exceptions can list them even if they are ignored.
var databaseKind = regexp.MustCompile(`^((no_rows|no_credentials|misuse|conflict|constraint)$|(sql|mysql|mssql|sqlite|redis|mongo)_)`)

func outcomeOfDatabase(cause error) (Outcome, bool) {
	name := typeName(cause)
	if number := field(cause, "Number"); number.CanUint() && (field(cause, "SQLState").IsValid() || strings.HasSuffix(name, "MySQLError")) {
		return outcomeOfCode("mysql_" + strconv.FormatUint(number.Uint(), 10)), true
	}
	if state := sqlStateOf(cause); sqlState.MatchString(state) && state != "HY000" && state != "00000" {
		return outcomeOfSQLState(state, cause.Error()), true
	}
	if server, ok := cause.(sqlServerError); ok {
		// Severities up to 16 are errors that the user can correct.
		outcome := outcomeOfCode("mssql_" + strconv.Itoa(int(server.SQLErrorNumber())))
		if server.SQLErrorClass() > 16 {
			outcome.Result = Failure
		}
		return outcome, true
	}
	if coded, ok := cause.(interface{ Code() int }); ok && name == "sqlite.Error" {
		return outcomeOfSQLite(coded.Code()), true
	}
	if code := field(cause, "Code"); code.CanInt() && field(cause, "ExtendedCode").CanInt() {
		return outcomeOfSQLite(int(code.Int())), true
	}
	if code := mongoCode(cause); code != 0 {
		return outcomeOfCode("mongo_" + strconv.FormatInt(code, 10)), true
	}
	if code := codeOf(cause); code != "" {
		if code == poolTimeout && errors.As(cause, new(*net.OpError)) {
			return Outcome{}, false // The failed connection decides.
		}
		return outcomeOfCode(code), true
	}
	if _, ok := cause.(interface{ RedisError() }); ok || slices.Contains(redisTypes, name) {
		return outcomeOfRedis(cause.Error()), true
	}
	return Outcome{}, false
}

type sqlServerError interface {
	SQLErrorNumber() int32
	SQLErrorClass() uint8
}

// redisTypes are the error replies of redigo, rueidis and valkey-go.
var redisTypes = []string{"redis.Error", "rueidis.RedisError", "valkey.ValkeyError"}

// field returns the zero Value if the error has no such field.
func field(cause error, name string) reflect.Value {
	if value := reflect.Indirect(reflect.ValueOf(cause)); value.Kind() == reflect.Struct {
		if found, ok := value.Type().FieldByName(name); ok {
			value, _ = value.FieldByIndexErr(found.Index)
			return value
		}
	}
	return reflect.Value{}
}

var sqlState = regexp.MustCompile(`^[0-9A-Z]{5}$`)

func sqlStateOf(cause error) string {
	switch cause := cause.(type) {
	case interface{ SQLState() string }: // pgx and lib/pq
		return cause.SQLState()
	case interface{ Field(byte) string }: // Bun and go-pg
		return cause.Field('C')
	}
	state := field(cause, "SQLState")
	if field(cause, "Severity").IsValid() && field(cause, "Routine").IsValid() { // Older versions of lib/pq
		state = field(cause, "Code")
	}
	if state.Kind() == reflect.String {
		return state.String()
	}
	return ""
}

var malformed = regexp.MustCompile(`bind message| in message|invalid message format`)

func outcomeOfSQLState(state, message string) Outcome {
	code := "sql_" + strings.ToLower(state)
	switch {
	case state == "57014" && strings.Contains(message, "user request"):
		return Outcome{Result: Abandoned}
	case state == "57014" && strings.Contains(message, "COPY from stdin failed"):
		return Outcome{Result: Cancelled}
	// PostgreSQL uses 08P01 for wrong parameters or a NUL in a statement, and PgBouncer for a lost server.
	case state == "08P01" && malformed.MatchString(message):
		return Outcome{Result: Ignored, Kind: code}
	default:
		return outcomeOfCode(code)
	}
}

func outcomeOfSQLite(extendedCode int) Outcome {
	return outcomeOfCode("sqlite_" + strconv.Itoa(extendedCode&0xff))
}

// outcomeOfRedis takes a reply's first word as its code.
func outcomeOfRedis(reply string) Outcome {
	if strings.HasPrefix(strings.TrimPrefix(reply, "ERR "), "max number of clients") {
		return lostConnection
	}
	if reply == "redis: transaction failed" { // go-redis makes this reply out of the nil of EXEC.
		return outcomeOfCode("conflict")
	}
	prefix, _, _ := strings.Cut(reply, " ")
	if prefix == "" || strings.ContainsFunc(prefix, func(letter rune) bool { return letter < 'A' || letter > 'Z' }) {
		prefix = "ERR"
	}
	return outcomeOfCode("redis_" + strings.ToLower(prefix))
}
