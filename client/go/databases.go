package breakerd

// Errors of database drivers are recognized by their methods, fields and texts, so that no driver is a dependency.

import (
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const misuse = "db_misuse"

// databaseKind matches the kinds of this file. A policy's exceptions can list them even if they are ignored.
var databaseKind = regexp.MustCompile(`^(no_rows$|(sql|mysql|mssql|sqlite|redis|db)_)`)

func outcomeOfDatabase(cause error) (Outcome, bool) {
	typeName := reflect.TypeOf(cause).String()
	if number := field(cause, "Number"); number.CanUint() && (field(cause, "SQLState").IsValid() || strings.HasSuffix(typeName, "MySQLError")) {
		return outcomeOfMySQL(int(number.Uint())), true
	}
	if state := sqlStateOf(cause); sqlState.MatchString(state) && state != "HY000" && state != "00000" {
		return outcomeOfSQLState(state, cause.Error()), true
	}
	if server, ok := cause.(sqlServerError); ok {
		// Severities up to 16 are errors that the user can correct.
		return answer("mssql_"+strconv.Itoa(int(server.SQLErrorNumber())), server.SQLErrorClass() > 16), true
	}
	if coded, ok := cause.(interface{ Code() int }); ok && typeName == "*sqlite.Error" {
		return outcomeOfSQLite(coded.Code()), true
	}
	if code := field(cause, "Code"); code.CanInt() && field(cause, "ExtendedCode").CanInt() {
		return outcomeOfSQLite(int(code.Int())), true
	}
	text := cause.Error()
	for _, known := range driverErrors {
		if known.text.MatchString(text) {
			return known.outcome, true
		}
	}
	if _, ok := cause.(interface{ RedisError() }); ok || slices.Contains(redisTypes, typeName) {
		return outcomeOfRedis(text), true
	}
	return Outcome{}, false
}

type sqlServerError interface {
	SQLErrorNumber() int32
	SQLErrorClass() uint8
}

// redisTypes are the error replies of redigo, rueidis and valkey-go.
var redisTypes = []string{"redis.Error", "*rueidis.RedisError", "*valkey.ValkeyError"}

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

// answer is the outcome of a server's error reply.
func answer(kind string, isFault bool) Outcome {
	if isFault {
		return Outcome{Result: Failure, Kind: kind}
	}
	return Outcome{Result: Ignored, Kind: kind}
}

var malformed = regexp.MustCompile(`bind message| in message|invalid message format`)

func outcomeOfSQLState(state, message string) Outcome {
	kind, class := "sql_"+strings.ToLower(state), state[:2]
	switch {
	case state == "57014" && strings.Contains(message, "user request"):
		return Outcome{Result: Abandoned}
	case state == "57014" && strings.Contains(message, "COPY from stdin failed"):
		return Outcome{Result: Cancelled}
	case state == "57014" || state == "HYT00" || state == "HYT01":
		return Outcome{Result: Timeout}
	// PostgreSQL uses 08P01 for wrong parameters or a NUL in a statement, and PgBouncer for a lost server.
	case state == "53400" || state == "57P05" || state == "08P01" && malformed.MatchString(message):
		return answer(kind, false)
	case class == "08":
		return lostConnection
	default:
		return answer(kind, class == "53" || class == "57" || class == "58" || class == "XX" || state == "HY001")
	}
}

func outcomeOfMySQL(number int) Outcome {
	switch number {
	case 1317:
		return Outcome{Result: Abandoned}
	case 1969, 3024:
		return Outcome{Result: Timeout}
	case 2002, 2003, 2005, 2006, 2013, 2055:
		return lostConnection
	}
	faults := []int{1021, 1030, 1037, 1040, 1041, 1047, 1053, 1114, 1135, 1203, 1226, 1927}
	return answer("mysql_"+strconv.Itoa(number), slices.Contains(faults, number))
}

func outcomeOfSQLite(extendedCode int) Outcome {
	const noMemory, interrupted, ioError, corrupt, full, cannotOpen, notDatabase = 7, 9, 10, 11, 13, 14, 26
	code := extendedCode & 0xff
	if code == interrupted {
		return Outcome{Result: Abandoned}
	}
	return answer("sqlite_"+strconv.Itoa(code), slices.Contains([]int{noMemory, ioError, corrupt, full, cannotOpen, notDatabase}, code))
}

func outcomeOfRedis(reply string) Outcome {
	if strings.HasPrefix(strings.TrimPrefix(reply, "ERR "), "max number of clients") {
		return lostConnection
	}
	prefix, _, _ := strings.Cut(reply, " ")
	if prefix == "" || strings.ContainsFunc(prefix, func(letter rune) bool { return letter < 'A' || letter > 'Z' }) {
		prefix = "ERR"
	}
	faults := []string{"BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM"}
	return answer("redis_"+strings.ToLower(prefix), slices.Contains(faults, prefix))
}

// driverErrors are the errors that drivers and ORMs create with nothing but a text.
var driverErrors = []struct {
	outcome Outcome
	text    *regexp.Regexp
}{
	{answer("no_rows", false), anyOf(
		`(sql: |pg: )?no rows in result set`, `record not found`, `ent: \w+ not found`, `mongo: no documents in result`,
		`redis: nil`, `redigo: nil returned`, `(redis|valkey) nil message`, `memcache: cache miss`,
	)},
	{answer("db_conflict", false), anyOf(
		`duplicated key not allowed`, `violates (foreign key|check) constraint`, `redis: transaction failed`,
	)},
	{answer(misuse, false), anyOf(
		// database/sql and sqlx
		`sql: (Scan (error|called)|expected \d+|converting argument|driver does not support|RawBytes|Tx\.Stmt|unknown driver).*`,
		`sql: ((database is|statement is|Rows are|connection is already) closed|no Rows available|transaction has already been .*)`,
		`missing destination name .*`, `(non-struct|scannable) dest type .*`, `LastInsertId is not supported by this driver`,
		`name ".*" does not begin with a letter`, `no (LastInsertId|RowsAffected) available.*`,
		// pgx
		`too many rows in result set`, `(tx|rows) is closed`, `conn busy`, `closed pool`, `commit unexpectedly resulted in rollback`,
		`expected \d+ arguments, got \d+`, `mismatched param and argument count`, `(can't scan into dest|failed to encode args)\[.*`,
		`number of field descriptions must equal .*`, `cannot find field \S+ in returned row`, `struct doesn't have corresponding row field .*`,
		`argument \S+ (found in sql query|of StrictNamedArgs) .*`, `expected \d+ values, got .*`, `no more results in batch`,
		`extended protocol limited to \d+ parameters`, `insufficient arguments`, `unused argument: \d+`, `first sql argument must be > 0`,
		`invalid arg type: .*`, `unsupported isolation: .*`, `batch already closed`, `(duplicate )?StructArgs (requires|key) .*`,
		// lib/pq, MySQL and ent
		`pq: (got \d+ parameters|[Cc]ould not complete operation in a failed|there is already a query) .*`,
		`pq: (isolation level not supported|COPY (TO is not|is only)|only text format|too many columns|message too large|copyin statement).*`,
		`pq: (cannot convert|unable to convert|encode: unknown type|multidimensional arrays).*`,
		`packet for query is too large.*`, `busy buffer`, `ent: (\w+ not singular|(validator failed for|missing required) .*)`,
		// GORM
		`(WHERE conditions|primary key|model value|model accessible fields|sub query) required`, `empty slice found`,
		`invalid (transaction|field|value, should be pointer to struct or slice)`, `unsupported (relations|data|data type)`,
		// go-redis
		`redis: (client is closed|can't (un)?marshal .*|unexpected type=.*)`, `(redis(: |\.)Scan|cannot scan redis\.result ).*`,
		`redis: (invalid bitcount index|please enter the command to be executed)`, `too many arguments`,
		`GeoRadius\w* (does not support|requires) Store.*`, `BitFieldRO: invalid number of arguments.*`, `MemoryUsage expects single sample count`,
		// An argument that cannot be encoded. An error of parsing is not listed, because a failing service can cause it.
		`json: unsupported (type|value): .*`,
	)},
	{Outcome{Result: Timeout}, anyOf(`(redis|pg): connection pool timeout`)},
	{lostConnection, anyOf(`driver: bad connection`, `invalid connection`, `conn closed`, `redis: all (ring shards are down|sentinels .*)`)},
}

func anyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile(`(?s)^(` + strings.Join(patterns, "|") + `)$`)
}
