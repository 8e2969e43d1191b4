package base

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// CheckName applies the agent's rules for the name of a service.
func CheckName(name string) error {
	var rule string
	switch segments := strings.Split(name, "/"); {
	case name == "" || len(name) > 200:
		rule = "must have 1 to 200 bytes"
	case strings.ContainsFunc(name, func(letter rune) bool { return unicode.IsSpace(letter) || unicode.IsControl(letter) || letter == '*' }):
		rule = "cannot contain spaces, control characters or '*'"
	case slices.Contains(segments, ""):
		rule = "cannot have an empty segment (a leading or trailing '/', or '//')"
	case len(segments) > 4:
		rule = "is limited to 4 segments"
	case hasInvisible(name):
		rule = "cannot contain invisible characters"
	default:
		return nil
	}
	return fmt.Errorf("breakerd: the agent would not guard %q: a service name %s", name, rule)
}

func hasInvisible(name string) bool {
	letters := []rune(" " + name + " ")
	for index, letter := range letters {
		if invisible.MatchString(string(letter)) && !shaping.MatchString(string(letters[index-1:index+2])) {
			return true
		}
	}
	return false
}

const (
	arabic    = "[\u0600-\u08ff\ufb50-\ufdff\ufe70-\ufefc\U0001e900-\U0001e95f]"
	indic     = "[\u0900-\u109f\u1700-\u17ff\u1900-\u1cff\ua800-\uabff\U00011000-\U00011fff]"
	symbol    = "[\u00a9\u00ae\u203c\u2049\u2100-\u2bff\u3030\u303d\u3297\u3299\ufe0f\U0001f000-\U0001faff]"
	ideograph = "[\u2e80-\u9fff\uf900-\ufaff\U00020000-\U0003ffff]"
	joiner    = "[\u200c\u200d]"
	selector  = "[\ufe00-\ufe0f\U000e0100-\U000e01ef]"
)

var invisible = regexp.MustCompile("[\u00ad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u2028-\u202e\u2060-\u206f" +
	"\u2800\u3164\ufdd0\ufe00-\ufe0f\ufeff\uffa0\ufff0-\ufffb\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e0fff]")

// shaping matches three characters if the invisible one in the middle changes how the others are rendered.
var shaping = AnyOf(
	arabic+joiner+arabic, indic+joiner+".", symbol+"\u200d"+symbol, symbol+selector+".", ideograph+selector+".", "[^ ]"+selector+"\u20e3",
	"[\u1820-\u18aa][\u180b-\u180f].", "[\U0001f3f4\U000e0020-\U000e007e][\U000e0020-\U000e007f].",
)
