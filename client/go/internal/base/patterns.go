package base

import (
	"regexp"
	"strings"
)

// AnyOf matches a whole text against several patterns.
func AnyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile(`(?s)^(` + strings.Join(patterns, "|") + `)$`)
}
