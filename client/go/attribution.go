package breakerd

// A cache must not answer an error that may be a denial. Such an error counts as a failure like any other, so this file
// decides nothing about reports. agent/docs/libraries.md has the rule.

import (
	"context"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// attribution is what an error says about its origin.
type attribution int

const (
	unexamined   attribution = iota
	unattributed             // It says nothing.
	denial
	attributed // It is the service's failure, or a cancellation.
)

// attributionOf follows the outermost cause that says anything. Listed has the names in the policy's lists.
func attributionOf(ctx context.Context, err error, listed []string, depth int) (found attribution) {
	found = denial
	defer ignorePanic()
	chain := causes(err)
	if chosen, ok := chosenOutcome(chain); ok {
		return attributionOfOutcome(chosen)
	}
	for _, cause := range chain {
		_, isRejected := cause.(*RejectedError)
		_, isNetwork := cause.(*net.OpError)
		if group, ok := cause.(interface{ Unwrap() []error }); ok {
			return attributionOfGroup(ctx, group.Unwrap(), typeName(cause) == "fmt.wrapErrors", listed, depth+1)
		} else if slices.Contains(denials, cause) {
			return denial
		} else if isRejected || isNetwork || isSame(cause, context.Cause(ctx)) || rules[awsCode(cause)] != nil {
			return attributed
		} else if outcome, ok := outcomeOfCause(cause); ok {
			return attributionOfOutcome(outcome)
		} else if slices.Contains(disconnections, cause) || transferType.MatchString(typeName(cause)) || transferText.MatchString(cause.Error()) {
			return attributed
		}
	}
	if isListed(chain, listed) {
		return attributed
	}
	return unattributed
}

func attributionOfOutcome(outcome Outcome) attribution {
	if outcome.Result == Success || outcome.isNegative() {
		return denial
	}
	return attributed
}

// attributionOfGroup requires all members to agree. In fmt.Errorf("%w: %w", ErrDown, err), one only names the other.
func attributionOfGroup(ctx context.Context, group []error, hasNames bool, listed []string, depth int) attribution {
	if depth > groupsMax {
		return denial
	}
	found := map[attribution]bool{}
	for _, member := range group {
		found[attributionOf(ctx, member, listed, depth)] = true
	}
	switch {
	case found[denial] || found[attributed] && found[unattributed] && !hasNames:
		return denial
	case found[attributed]:
		return attributed
	default:
		return unattributed
	}
}

func isListed(chain []error, listed []string) bool {
	found := false
	for _, cause := range chain {
		if name := typeName(cause); !unnamed.MatchString(name) {
			name = nameEnding.ReplaceAllString(namePunctuation.ReplaceAllString(strings.ToLower(name), ""), "$1")
			if slices.Contains(listed, "!"+name) {
				return false
			}
			found = found || slices.Contains(listed, name)
		}
	}
	return found
}

// isOutage returns whether the call has failed in a way that is attributed to its service.
func (e ended) isOutage() bool {
	isPlain := e.Outcome == Outcome{Result: Failure} || e.Kind == "panic"
	return (e.isFailure() || e.Kind == "http_408") && (e.attribution == attributed || e.attribution == unexamined && !isPlain)
}

// groupsMax bounds the nesting of joined errors.
const groupsMax = 4

var denials = []error{os.ErrPermission, syscall.EACCES, syscall.EPERM}

// The errors of a failed transfer that have no kind. A *url.Error is none, because it also wraps those of a token source.
var (
	transferType = regexp.MustCompile(`^(tls|x509|http2)\.|^http\.(http2|transportReadFromServer|nothingWritten)`)
	transferText = regexp.MustCompile(`^(tls|http2): |^net/http: HTTP/1\.x transport connection broken|^driver: bad connection$` +
		`|^http: server (closed idle connection|gave HTTP response)|^(malformed|invalid byte in) chunk`)
)

var namePunctuation, nameEnding = regexp.MustCompile(`.*\.|_`), regexp.MustCompile(`(.)(error|exception)$`)
