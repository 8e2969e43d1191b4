package breakerd

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"example.com/breakerd/internal/base"
)

// rules has the rules of the error table that all libraries share, by their codes.
var rules = func() map[string]*errorRule {
	byCode := map[string]*errorRule{}
	for _, rule := range errorRules {
		for _, code := range rule.codes {
			byCode[code] = &rule
		}
	}
	return byCode
}()

// outcomeOfCode classifies a code such as "sql_23505". One without a rule is an answer of a healthy server.
func outcomeOfCode(code string) Outcome {
	rule := rules[code]
	if rule == nil && strings.HasPrefix(code, "sql_") {
		rule = rules[code[:len("sql_23")]]
	}
	switch {
	case rule == nil:
		return Outcome{Result: Ignored, Kind: code}
	case rule.result == Timeout || rule.result == Abandoned || rule.result == Cancelled:
		return Outcome{Result: rule.result, Kind: rule.kind}
	default:
		return Outcome{Result: rule.result, Kind: cmp.Or(rule.kind, code)}
	}
}

// codeOf returns the code that an error without one stands for, or an empty text. It does not search the error's causes.
func codeOf(cause error) string {
	matcher, hasMatcher := cause.(interface{ Is(error) bool })
	for sentinel, code := range sentinels {
		if cause == sentinel || hasMatcher && matcher.Is(sentinel) {
			return code
		}
	}
	for _, row := range errorTypes {
		if slices.Contains(row.types, typeName(cause)) {
			return row.code
		}
	}
	text := cause.Error()
	for _, known := range messages {
		if known.text.MatchString(text) {
			return known.code
		}
	}
	return ""
}

var sentinels = map[error]string{
	sql.ErrNoRows: "no_rows", sql.ErrTxDone: misuse, sql.ErrConnDone: misuse, driver.ErrBadConn: "connect",
	http.ErrAbortHandler: "control_flow",
}

// typeName returns a name such as "pgconn.PgError".
func typeName(cause error) string {
	name, _, _ := strings.Cut(strings.TrimLeft(reflect.TypeOf(cause).String(), "*"), "[")
	return name
}

type message struct {
	code string
	text *regexp.Regexp
}

// messages are the errors that drivers and ORMs report with nothing but a text.
var messages = []message{
	{"no_rows", base.AnyOf(
		`(pg: )?no rows in result set`, `record not found`, `mongo: no documents in result`,
		`redis: nil`, `redigo: nil returned`, `(redis|valkey) nil message`, `memcache: cache miss`,
	)},
	{poolTimeout, base.AnyOf(
		`(redis|pg): connection pool timeout`, `(redis|redigo): connection pool exhausted`,
		`timed out while checking out a connection from connection pool.*`,
	)},
	{"no_credentials", base.AnyOf(
		`no EC2 IMDS role found, .*`, `NoCredentialProviders: .*`, `static credentials are empty`,
		`(google|credentials): could not find default credentials\..*`,
	)},
	{"constraint", base.AnyOf(`duplicated key not allowed`, `violates (foreign key|check) constraint`)},
	{misuse, base.AnyOf(mongoMistakes...)},
	// A request's data or the program's shutdown can cause these in a correct program.
	{misuse, base.AnyOf(
		`sql: (Scan error|converting argument).*`, `(can't scan into dest|failed to encode args)\[.*`, `too many rows in result set`,
		`extended protocol limited to \d+ parameters`, `packet for query is too large.*`, `empty slice found`,
		`redis: can't (un)?marshal .*`, `(redis(: |\.)Scan|cannot scan redis\.result ).*`,
		`tx is closed`, `commit unexpectedly resulted in rollback`, `pq: [Cc]ould not complete operation in a failed .*`,
		`sql: (database is|statement is|Rows are) closed`, `closed pool`, `redis: client is closed`,
	)},
	{"connect", base.AnyOf(`invalid connection`, `conn closed`, `redis: all (ring shards are down|sentinels .*)`)},
}
