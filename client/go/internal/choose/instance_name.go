package choose

import (
	"fmt"
	"hash/fnv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const instanceNameMax = 128

// InstanceName returns one segment with what may be shown of a list's entry. It is empty if that is nothing.
func InstanceName(text string) string {
	name := asSegment(addressOf(text))
	if len(name) <= instanceNameMax || !strings.Contains(name, "~") && !mayHavePassword(text) {
		return cutName(name, instanceNameMax)
	}
	// The hash keeps long addresses apart, and is the same on all hosts.
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name))
	suffix := fmt.Sprintf("~%016x", hash.Sum64())
	return cutName(name, instanceNameMax-len(suffix)) + suffix
}

// IsAbridged returns whether the name may omit what distinguishes two hosts.
func IsAbridged(text, name string) bool {
	return name == "" || mayHavePassword(text) || len(name) > instanceNameMax-utf8.UTFMax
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
