package breakerd

// This file has deprecated guesses, for documented behaviour that no type or code can give. Do not extend them.
// WithOutcome replaces them.

import (
	"regexp"

	"example.com/breakerd/internal/base"
)

// invalidRequest matches the errors with which net/http refuses to send a request. They have no types.
var invalidRequest = regexp.MustCompile(`^(net/http: (invalid (header|trailer|method)|can't write control)|unsupported protocol scheme|` +
	`http2?: (no Host|invalid Host|nil Request|(Request\.)?ContentLength=|request body larger|request header list larger))`)

// invalidRPC matches the statuses that gRPC gives to a message or to metadata that cannot be transferred.
var invalidRPC = regexp.MustCompile(`^rpc error: code = (Internal|ResourceExhausted) desc = (grpc: )?(error while marshaling|` +
	`(trying to send|received) message (after decompression )?larger than max|header key "|there is an empty key|SendMsg called after)`)

// guessedMessages are the mistakes of a caller that drivers and ORMs report with nothing but a text.
var guessedMessages = []message{
	{"constraint", base.AnyOf(`duplicated key not allowed`, `violates (foreign key|check) constraint`)},
	{misuse, base.AnyOf(
		// database/sql and sqlx
		`sql: (Scan (error|called)|expected \d+|converting argument|driver does not support|RawBytes|Tx\.Stmt|unknown driver).*`,
		`sql: ((database is|statement is|Rows are) closed|no Rows available)`,
		`missing destination name .*`, `(non-struct|scannable) dest type .*`, `LastInsertId is not supported by this driver`,
		`name ".*" does not begin with a letter`, `no (LastInsertId|RowsAffected) available.*`,
		// pgx
		`too many rows in result set`, `(tx|rows) is closed`, `conn busy`, `closed pool`, `commit unexpectedly resulted in rollback`,
		`expected \d+ arguments, got \d+`, `mismatched param and argument count`, `(can't scan into dest|failed to encode args)\[.*`,
		`number of field descriptions must equal .*`, `cannot find field \S+ in returned row`, `struct doesn't have corresponding row field .*`,
		`argument \S+ (found in sql query|of StrictNamedArgs) .*`, `expected \d+ values, got .*`, `no more results in batch`,
		`extended protocol limited to \d+ parameters`, `insufficient arguments`, `unused argument: \d+`, `first sql argument must be > 0`,
		`invalid arg type: .*`, `unsupported isolation: .*`, `batch already closed`, `(duplicate )?StructArgs (requires|key) .*`,
		// lib/pq and MySQL
		`pq: (got \d+ parameters|[Cc]ould not complete operation in a failed|there is already a query) .*`,
		`pq: (isolation level not supported|COPY (TO is not|is only)|only text format|too many columns|message too large|copyin statement).*`,
		`pq: (cannot convert|unable to convert|encode: unknown type|multidimensional arrays).*`,
		`packet for query is too large.*`, `busy buffer`,
		// GORM
		`(WHERE conditions|primary key|model value|model accessible fields|sub query) required`, `empty slice found`,
		`invalid value, should be pointer to struct or slice`, `unsupported (relations|data type)`,
		// go-redis
		`redis: (client is closed|can't (un)?marshal .*|unexpected type=.*)`, `(redis(: |\.)Scan|cannot scan redis\.result ).*`,
		`redis: (invalid bitcount index|please enter the command to be executed)`,
		`GeoRadius\w* (does not support|requires) Store.*`, `BitFieldRO: invalid number of arguments.*`, `MemoryUsage expects single sample count`,
	)},
}
