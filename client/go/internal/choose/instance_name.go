package choose

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const instanceNameMax = 128

// InstanceName returns one segment with the host, port and path of a list's entry. It is empty if they are unclear.
func InstanceName(text string) string {
	if !mayHavePassword(text) {
		if _, rest, hasScheme := strings.Cut(text, "://"); hasScheme {
			text = rest
		}
		return cmp.Or(cutName(asSegment(upTo(text, "?#")), instanceNameMax), "_")
	}
	name := asSegment(addressOf(text))
	if len(name) <= instanceNameMax {
		return name
	}
	// The hash keeps long addresses apart, and is the same on all hosts.
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name))
	suffix := fmt.Sprintf("~%016x", hash.Sum64())
	return cutName(name, instanceNameMax-len(suffix)) + suffix
}

// IsAbridged returns whether the name may omit what distinguishes two hosts.
func IsAbridged(text, name string) bool {
	return mayHavePassword(text) || len(name) > instanceNameMax-utf8.UTFMax
}

func mayHavePassword(text string) bool {
	if strings.ContainsAny(text, "@=") {
		return true
	}
	_, isRecord := addressOfRecord(text)
	return isRecord
}

func asSegment(address string) string {
	return strings.Map(func(letter rune) rune {
		if letter == '/' || letter == '*' || unicode.IsSpace(letter) || unicode.IsControl(letter) {
			return '_'
		}
		return letter
	}, strings.Trim(address, "/"))
}

func cutName(name string, length int) string {
	return strings.ToValidUTF8(name[:min(len(name), length)], "")
}
