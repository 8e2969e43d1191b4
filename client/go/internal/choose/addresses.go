// Finds the host, port and path in a URL or connection string. tests/data/instance_names.json has examples.
//
// Names reach other hosts, so an address is built from the parts that the rule recognizes, and never by removing what
// looks secret. A string with a second reading has no address. All five libraries have the same functions.

package choose

import (
	"regexp"
	"slices"
	"strings"
)

type keyValue struct{ key, value string }

// addressOf returns host:port/path, or "" if the string has no host, or a password could be mistaken for it.
func addressOf(text string) string {
	if address, isRecord := addressOfRecord(text); isRecord {
		return address
	}
	read := readList
	if strings.ContainsAny(upTo(text, "="), ":/@?(") {
		read = readURL
	}
	if address := read(text); !strings.ContainsAny(address, "=@?#;&"+spaces) {
		return address
	}
	return ""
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
	if mayHaveParameter(rest[:at]) || mayHaveHost(scheme, rest[:at], location) {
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
	for _, piece := range strings.FieldsFunc(text, func(letter rune) bool { return strings.ContainsRune(separators, letter) }) {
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

// addressOfRecord reads JSON, and host:port with two or more further fields. The address may be empty.
func addressOfRecord(text string) (address string, isRecord bool) {
	if jsonStart.MatchString(text) {
		return "", true
	}
	at := colonFields.FindStringSubmatchIndex(text)
	switch {
	case at == nil || isIPv6(upTo(text[at[2]:], "%/?#")):
		return "", false
	case strings.Contains(text, "@"): // This could also be user:password@host.
		return "", true
	}
	return text[at[2]:at[3]], true
}

func isIPv6(text string) bool {
	return hexGroups.MatchString(text) && (strings.Contains(text, "::") || strings.Count(text, ":") >= 5)
}

// recordHost is as in proxy lists and .pgpass, whose host can be a socket's directory.
const recordHost = `\[[0-9A-Za-z:.%]*\]|/[^:?#@=]*|[^:/?#@=\[]+|[0-9A-Fa-f:\\]{0,59}?[0-9A-Fa-f]`

const spaces = " \t\n\v\f\r"

var (
	closers      = map[string]string{"'": "'", `"`: `"`, "{": "}"}
	jsonStart    = regexp.MustCompile(`^[ \t\r\n]*[\[{][ \t\r\n\[{]*"`)
	colonFields  = regexp.MustCompile(`^(?:[^:]*://)?((?:` + recordHost + `):(?:[0-9]{1,5}|\*)):[^:/?#,]*:`)
	hexGroups    = regexp.MustCompile(`^[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]*$`)
	schemePrefix = regexp.MustCompile(`^[A-Za-z0-9+.:_-]*://`)
	onlyPorts    = regexp.MustCompile(`^([^:]|:[0-9]+([,/]|$))*$`)
	portStart    = regexp.MustCompile(`:[0-9]`)
	hostEnd      = regexp.MustCompile(`(:[0-9]+|[)\]])$`)
	nonLetters   = regexp.MustCompile(`[^A-Za-z]+`)
)
