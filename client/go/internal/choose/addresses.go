// Finds what may be shown of a list's entry. tests/data/instance_names.json has examples.
//
// Names reach other hosts, so an entry is shown only in a form that is known to be safe, and never by removing what
// looks secret. A string with a second reading has no address. All five libraries have the same functions.

package choose

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

type keyValue struct{ key, value string }

// addressOf returns host:port/database, host:port~hash or a label. It is empty if the entry has no safe form.
func addressOf(text string) string {
	if address, isRecord := addressOfRecord(text); isRecord {
		return address
	}
	_, rest := cutScheme(text)
	address, isPlain := upTo(rest, "?#"), !strings.ContainsAny(text, "@=")
	if isPlain && (isLabel(text) || isAddress(strings.TrimRight(address, "/"))) {
		return cmp.Or(strings.Trim(address, "/"), "_")
	}
	isList := strings.Contains(text, "=") && !strings.ContainsAny(upTo(text, "="), ":/@?(")
	isLogin := oracleLogin.MatchString(text) && !literalHost.MatchString(upTo(text, "/"))
	switch {
	case !isList && !isLogin && !connectionStart.MatchString(text):
		return readOtherURL(text)
	case strings.Count(text, "=") > pairsMax:
		return ""
	case isList:
		address = readList(text)
	case !isPlain:
		address = readURL(text)
	}
	// Without a scheme, only a socket has several segments.
	hasPath := (isList || isLogin) && strings.IndexAny(address, "/.") != 0 && strings.Count(strings.Trim(address, "/"), "/") > 1
	if hasPath || !isLocation(text, address, isLogin || oracleScheme.MatchString(text)) {
		return ""
	}
	return address
}

// addressOfRecord reads host:port with two or more further fields. The address may be empty.
func addressOfRecord(text string) (address string, isRecord bool) {
	rest := text
	if strings.HasPrefix(text[len(upTo(text, ":")):], "://") {
		_, rest = cutScheme(text)
	}
	fields := colonFields.FindStringSubmatch(rest)
	if fields == nil || isIPv6(upTo(rest, "%/?#")) {
		return "", false
	}
	// This could also be user:password@host or user:password:host:port.
	if strings.Contains(text, "@") || addressFields.MatchString(rest[len(fields[1]):]) && !literalHost.MatchString(fields[1]) {
		return "", true
	}
	return fields[1], true
}

// isLabel returns whether it is group/name, or a few words that are not an address with its credentials.
func isLabel(text string) bool {
	if group, _, hasGroup := strings.Cut(text, "/"); hasGroup {
		return groupedLabel.MatchString(text) && !strings.Contains(group, ".") && !literalHost.MatchString(group)
	}
	words := splitAt(text, spaces)
	return len(words) <= wordsMax && all(words, labelWord.MatchString) &&
		(len(words) <= 1 || !noLabel.MatchString(strings.Join(words, " ")) && !slices.ContainsFunc(words, literalHost.MatchString))
}

// isAddress returns whether it is a host, a host beside its port, or a list of which no item could be a password.
func isAddress(text string) bool {
	items := splitAt(text, ",;"+spaces)
	for index, item := range items {
		_, items[index] = cutScheme(item)
	}
	isPair := len(items) == 2 && endsWithPort.MatchString(":"+items[1])
	return all(items, isHost) && (len(items) <= 1 || isPair ||
		all(items, func(item string) bool { return endsWithPort.MatchString(item) || literalHost.MatchString(item) }))
}

// isLocation returns whether a connection string's address has only hosts, ports and names.
func isLocation(text, address string, isOracle bool) bool {
	before, last, _ := strings.CutLast(strings.TrimRight(address, "/"), ":")
	if isOracle && strings.Contains(text, "@") && strings.Contains(before, ":") && isHost(last) {
		// Oracle's SID or kind of server follows the port.
		address = before
	}
	separators := "/,()"
	if strings.Contains(strings.ToLower(text), "cloudsql") || colonName.MatchString(address) && !isOracle {
		separators += ":"
	}
	return all(splitAt(address, separators), func(piece string) bool { return isHost(piece) || isHost(escapes.Replace(piece)) })
}

func isHost(text string) bool {
	return hostAndPort.MatchString(text) || isIPv6(text)
}

func isIPv6(text string) bool {
	return hexGroups.MatchString(text) && (strings.Contains(text, "::") || strings.Count(text, ":") >= 5)
}

// readOtherURL reads a URL whose path may hold a key, so that only its hash is shown.
func readOtherURL(text string) string {
	_, rest := cutScheme(text)
	rest = strings.TrimPrefix(rest, "//")
	authority := upTo(rest, "/?#")
	at := strings.LastIndex(authority, "@")
	credentials, host, tail := authority[:max(at, 0)], authority[at+1:], rest[len(authority):]
	path := strings.Trim(upTo(tail, "?#"), "/")
	if !isAddress(host) || fieldStart.MatchString(credentials) {
		return ""
	}
	// Before a later @, the host could be a user's name or a part of a password.
	isOnlyHost := at < 0 && (literalHost.MatchString(host) || strings.Contains(host, ".") && !strings.Contains(host, ":"))
	isUncertain := strings.Contains(tail, "@") && !isOnlyHost || mayHaveParameter(credentials)
	switch {
	case path != "" && isUncertain:
		return hashOf(host + "/" + path)
	case path != "":
		return host + hashOf(path)
	case isUncertain || strings.Contains(tail, ",") && strings.Contains(tail, "://"):
		return ""
	}
	return host
}

func hashOf(path string) string {
	hash := sha256.Sum256([]byte(path))
	return "~" + hex.EncodeToString(hash[:])[:hashDigits]
}

// readList reads key=value pairs. The first value shows whether semicolons or spaces separate them.
func readList(text string) string {
	key, rest, _ := strings.Cut(text, "=")
	// A password in the first place could fake either separator.
	if isPassword(key) && strings.Contains(rest, ";") && strings.ContainsAny(rest, spaces) {
		return ""
	}
	separators := spaces
	if first, _, hasSecond := strings.Cut(rest, "="); !hasSecond || strings.Contains(first, ";") {
		separators = ";"
	}
	if pairs, ok := quotedPairs(text, separators); ok {
		return joinAddress("", pairs)
	}
	return ""
}

// readURL reads [scheme://][credentials@]location.
func readURL(text string) string {
	scheme, rest := cutScheme(text)
	at := strings.LastIndex(rest, "@")
	if at < 0 || scheme != "" && hasAtInParameters(scheme, rest) {
		return readLocation(scheme, rest)
	}
	_, location := cutScheme(rest[at+1:])
	location = strings.TrimPrefix(location, "//")
	if mayHaveParameter(rest[:at]) || fieldStart.MatchString(rest[:at]) || mayHaveHost(scheme, rest[:at], location) {
		return ""
	}
	return readLocation(scheme, location)
}

// hasAtInParameters returns whether each @ belongs to a parameter, as in db/shop?password=p@ss.
func hasAtInParameters(scheme, rest string) bool {
	pieces := strings.Split(rest, "@")
	address := upTo(pieces[0], "?;")
	parameters := pieces[0][len(address):]
	// A colon could begin a password, but JDBC drivers read a number after it as the port.
	isJDBC := strings.HasPrefix(scheme, "jdbc:") && onlyPorts.MatchString(address)
	return (isJDBC || strings.Count(scheme+address, ":") == 1) &&
		(strings.Contains(parameters, "user=") || strings.Contains(parameters, "password=")) &&
		!slices.ContainsFunc(pieces[1:], func(piece string) bool { return strings.ContainsAny(upTo(piece, "?;&"), ":/(") })
}

// mayHaveParameter returns whether an = could follow a key, so that the text after the @ is the rest of its value.
func mayHaveParameter(credentials string) bool {
	equals := strings.LastIndex(credentials, "=")
	if equals < 0 {
		return false
	}
	before := credentials[:equals]
	return !strings.Contains(upTo(before, "="), ":") || strings.Count(before, ":") > 1 ||
		strings.ContainsAny(before, "?&;,("+spaces)
}

// mayHaveHost returns whether the credentials could be an address, as in db:80/users/a@b.
func mayHaveHost(scheme, credentials, location string) bool {
	hasPort := !strings.Contains(credentials, "=") && portStart.MatchString(upTo(location, "/?#;"))
	for index, piece := range strings.Split(credentials, "@") {
		host := upTo(piece, "/?#;,"+spaces)
		if host == piece {
			continue
		}
		next := piece[len(host) : len(host)+1]
		if strings.Contains(host, ":") {
			if hostEnd.MatchString(host) || strings.HasSuffix(host, ":") && next == "/" {
				return true
			}
			continue
		}
		// A bare word gives way to a host with a port, as in scott/tiger@db:1521, unless it follows the scheme.
		if !hasPort || host == "" || !strings.Contains("/?#", next) || index == 0 && scheme != "" {
			return true
		}
	}
	return false
}

// readLocation reads an address with its parameters, or Oracle's (KEY=value) descriptor.
func readLocation(scheme, text string) string {
	address := upTo(text, "?#;")
	parameters := text[len(address):]
	switch {
	case strings.HasPrefix(text, "("):
		if parameters == "" {
			return joinAddress("", plainPairs(text, "()"))
		}
	case strings.Contains(parameters, ",") && strings.Contains(parameters, "://"):
		// Further URLs may follow the parameters of the first.
	case strings.HasPrefix(parameters, ";"):
		if pairs, ok := quotedPairs(parameters, ";"); ok {
			return joinAddress(address, pairs)
		}
	case strings.HasPrefix(scheme, "http"):
		return joinAddress(address, nil)
	default:
		return joinAddress(address, plainPairs(parameters, "&"))
	}
	return ""
}

// joinAddress adds the hosts, ports and paths among the pairs to an address, which may be empty.
func joinAddress(start string, pairs []keyValue) string {
	host, path, _ := strings.Cut(start, "/")
	port, followsPassword := "", false
	for _, pair := range pairs {
		if isPassword(pair.key) {
			followsPassword = true
		} else if strings.Contains(pair.value, "=") && isPassword(pair.value) {
			// The list has another separator, so the next pairs may be parts of this password.
			return ""
		}
		// These are the only keys whose values are shown.
		var field *string
		switch lettersOf(pair.key) {
		case "host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr", "networkaddress",
			"failoverpartner", "instancename", "cloudsqlinstance", "service", "socket", "socketpath", "unixsocket":
			field = &host
		case "port", "portnumber":
			field = &port
		case "dbname", "database", "databasename", "initialcatalog", "servicename":
			field = &path
		}
		switch {
		case field == nil || pair.value == "":
		case *field == "":
			*field = pair.value
		case followsPassword:
			// A second value could be the rest of a password that lacks its quotes.
			return ""
		default:
			*field += "," + pair.value
		}
	}
	if strings.Trim(host, "/") == "" || strings.Trim(port, "0123456789,") != "" {
		return ""
	}
	if port != "" {
		host += ":" + port
	}
	return host + "/" + path
}

func plainPairs(text, separators string) (pairs []keyValue) {
	for _, piece := range splitAt(text, separators) {
		key, value, _ := strings.Cut(piece, "=")
		pairs = append(pairs, keyValue{key, strings.Trim(value, spaces)})
	}
	return pairs
}

// quotedPairs splits a list whose values may be quoted, unless it is malformed.
func quotedPairs(text, separators string) (pairs []keyValue, ok bool) {
	for {
		if text = strings.TrimLeft(text, separators+spaces); text == "" {
			return pairs, true
		}
		key, rest, hasValue := strings.Cut(text, "=")
		key, rest = strings.TrimRight(key, spaces), strings.TrimLeft(rest, spaces)
		if key == "" || !hasValue || strings.ContainsAny(key, separators+`'"{}`) {
			return nil, false
		}
		closer := closers[rest[:min(len(rest), 1)]]
		end := valueEnd(rest, closer, separators)
		if closer != "" && end == len(rest) {
			return nil, false
		}
		if text = rest[end+len(closer):]; strings.Trim(upTo(text, separators), spaces) != "" {
			return nil, false
		}
		pairs = append(pairs, keyValue{key, strings.Trim(rest[len(closer):end], spaces)})
	}
}

// valueEnd skips escapes: a doubled quote between semicolons, and a backslash between spaces.
func valueEnd(text, closer, separators string) int {
	for end := len(closer); end < len(text); end++ {
		switch letter := text[end : end+1]; {
		case separators == ";" && letter == closer && strings.HasPrefix(text[end+1:], closer), separators != ";" && letter == `\`:
			end++
		case letter == closer, closer == "" && strings.Contains(separators, letter):
			return end
		}
	}
	return len(text)
}

func cutScheme(text string) (scheme, rest string) {
	scheme = schemePrefix.FindString(text)
	return scheme, text[len(scheme):]
}

func isPassword(key string) bool {
	letters := lettersOf(key)
	return strings.Contains(letters, "pass") || strings.Contains(letters, "pwd")
}

func lettersOf(key string) string {
	return strings.ToLower(nonLetters.ReplaceAllString(key, ""))
}

func upTo(text, stops string) string {
	if end := strings.IndexAny(text, stops); end >= 0 {
		return text[:end]
	}
	return text
}

func splitAt(text, separators string) []string {
	return strings.FieldsFunc(text, func(letter rune) bool { return strings.ContainsRune(separators, letter) })
}

func all(texts []string, test func(string) bool) bool {
	return !slices.ContainsFunc(texts, func(text string) bool { return !test(text) })
}

const (
	hashDigits = 8   // Of 100 paths on one host, two have the same hash in one list of a million.
	pairsMax   = 256 // More than any driver has keys. It bounds the cost of reading a list.
	wordsMax   = 3   // Of a label. A host, port, user and password are four.
	spaces     = " \t\n\v\f\r"

	// The characters of a name, as the inside of a class. They lack the punctuation that separates fields.
	inName    = `0-9A-Za-z_.*+~$(){}\-\x{80}-\x{10ffff}`
	ipv4      = `[0-9]{1,3}(?:\.[0-9]{1,3}){3}`
	anyPort   = `(?::[0-9]{1,5})`
	anyScheme = `(?: *[A-Za-z0-9+.:_-]*://)`
	bracketed = `\[[0-9A-Fa-f:.]*(?:%[` + inName + `]*)?\]`
	// As in proxy lists and .pgpass, whose host can be a socket's directory.
	recordHost = bracketed + `|/[` + inName + `/]*|[` + inName + `]+|(?:[0-9A-Fa-f]{0,4}\\?:){2,7}?[0-9A-Fa-f]{1,4}`
	// Schemes whose path is a database, an index, a virtual host, a socket or a gRPC target.
	schemes = "postgres|postgresql|pgsql|cockroachdb|redshift|mysql|mysqlx|mariadb|sqlserver|mssql|oracle|db2|clickhouse" +
		"|snowflake|trino|presto|sqlite|redis|rediss|redis-sentinel|valkey|valkeys|memcached|mongodb|cassandra" +
		"|couchbase|couchbases|neo4j|bolt|amqp|amqps|kafka|nats|unix|ipc|dns|xds|passthrough"
)

var (
	closers      = map[string]string{"'": "'", `"`: `"`, "{": "}"}
	escapes      = strings.NewReplacer("%", "_", `\`, "_")
	labelWord    = regexp.MustCompile(`^[` + inName + `\[\]\\]+$`)
	groupedLabel = regexp.MustCompile(`^[` + inName + `]+/[` + inName + `]+$`)
	endsWithPort = regexp.MustCompile(anyPort + `$`)
	hostAndPort  = regexp.MustCompile(`^(?:(?:tcp|dns|ipv4|ipv6|unix|unix-abstract):)?` +
		`(?:[` + inName + `]*|%2[Ff][` + inName + `%]*|` + bracketed + `)` + anyPort + `?$`)
	hexGroups = regexp.MustCompile(`^(?:[0-9A-Fa-f]{0,4}:){2,8}(?:[0-9A-Fa-f]{0,4}|[0-9]{5}|` + ipv4 + `)` +
		`(?:%[` + inName + `]+)?` + anyPort + `?$`)
	// A host that cannot be a user's name.
	literalHost = regexp.MustCompile(`(?i)^(?:` + ipv4 + `|` + bracketed + `|localhost)` + anyPort + `?$`)
	// Words that are a printed structure or a header's value, or have a domain or a port among them.
	noLabel       = regexp.MustCompile(`^[\[{(]|^(?i:bearer|basic) |\.[A-Za-z]| [0-9]{2,5} `)
	colonFields   = regexp.MustCompile(`^((?:` + recordHost + `)(?:` + anyPort + `|:\*)):[^:/?#,]*:`)
	addressFields = regexp.MustCompile(`^:(?:\[|` + ipv4 + `:|[^:]*` + anyPort + `(?:[/?#` + spaces + `]|$))`)
	// Text before an @ that is the start of a structure, header or record, whose password has the @.
	fieldStart = regexp.MustCompile(`^(?:[\[{(]|` + ipv4 + `:|[^:/]*(?:[|,;` + spaces + `]|: |` + anyPort + `[:|,;` + spaces + `]))`)
	// Those URLs, names with colons, sockets, the forms of Go's MySQL driver and Oracle, and host;key=value.
	connectionStart = regexp.MustCompile(`(?is)^(?: *(?:` + schemes + `)(?:\+[a-z0-9+._-]*)?://` +
		`| *(?:jdbc|r2dbc|sqlite|unix|unix-abstract):|arn:aws|[.~]{0,2}/[^/]|[` + inName + `/]*\.sock$` +
		`|(?:.*@)?(?:(?:tcp[46]?|unix|cloudsql[a-z-]*)\(|\( *[a-z_]+ *=)|` + anyScheme + `?[^/?#;@,]*;[^/]*$)`)
	colonName    = regexp.MustCompile(`^(?:jdbc:|r2dbc:|sqlite:|arn:aws)`)
	oracleScheme = regexp.MustCompile(`(?i)^ *(?:jdbc:|r2dbc:)?oracle`)
	// Oracle's user/password@. A password with a slash looks like a path, so it needs quotes or the usual port.
	oracleLogin  = regexp.MustCompile(`^[0-9A-Za-z_$#]+/(?:"[^"]*"@|[^/]*@|[^@]*@(?s:.*):152[0-9])`)
	schemePrefix = regexp.MustCompile(`^` + anyScheme)
	onlyPorts    = regexp.MustCompile(`^([^:]|:[0-9]+([,/]|$))*$`)
	portStart    = regexp.MustCompile(`:[0-9]`)
	hostEnd      = regexp.MustCompile(`(:[0-9]+|[)\]])$`)
	nonLetters   = regexp.MustCompile(`[^A-Za-z]+`)
)
