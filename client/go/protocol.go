package breakerd

// The line protocol, as agent/docs/internals/lines.md specifies it.

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"example.com/breakerd/internal/scope"
)

const (
	hello    = "BRKD\x02\x80\x02\x80"
	allCalls = 1_000_000 // Shares are in parts per million.
)

// terms say how a call is made and reported. They come from a decision, from a permit, or from the local breaker.
type terms struct {
	ticket   string
	share    int64
	timeout  time.Duration
	mayRetry bool
	isPermit bool
	// Whether only an outer permit allows the call.
	isHonoured bool
	// Zero unless the local breaker has allowed the call.
	localGeneration int64
}

// isProbe returns whether the call is one of the few that a recovering service gets.
func (t *terms) isProbe() bool {
	return !t.mayRetry && (t.isPermit || t.localGeneration != 0)
}

// decision is the copy of the agent's decision for one service.
type decision struct {
	terms
	tally     *tally
	permits   string // "none", "tracking" or "required".
	timesAll  bool
	rejection RejectedError
	received  time.Duration
	successes atomic.Int64 // Untimed ones, which the tally has not collected yet.
	isRetried atomic.Bool  // Whether a call has asked the agent after the retry time.
}

// fields are the values of a line from the agent.
type fields []string

func (f fields) text(index int) string {
	if index < len(f) {
		return f[index]
	}
	return ""
}

func (f fields) number(index int) int64 {
	number, _ := strconv.ParseInt(f.text(index), 10, 64)
	return number
}

func (f fields) duration(index int) time.Duration {
	return time.Duration(f.number(index)) * time.Microsecond
}

func (f fields) share(index int) float64 {
	return float64(max(f.number(index), 0)) / allCalls
}

// terms reads the fields that "decision" and "granted" share.
func (f fields) terms() terms {
	return terms{ticket: f.text(2), share: f.number(3), timeout: f.duration(4), mayRetry: f.text(5) == "1"}
}

func (f fields) rejection(from int) RejectedError {
	return RejectedError{
		Service: f.text(from), State: f.text(from + 1), Code: f.text(from + 2), Evidence: f.text(from + 3),
		RetryAfter: f.duration(from + 4), Reason: f.text(from + 5),
	}
}

func (f fields) isPoolWait() bool {
	return f.text(0) == "rejected" && f.rejection(2).Code == "pool_wait"
}

func (f fields) decision(of *tally) *decision {
	return &decision{terms: f.terms(), tally: of, permits: f.text(6), timesAll: f.text(7) == "1", rejection: f.rejection(8), received: now()}
}

func (f fields) fallback() fallbackRule {
	return fallbackRule{
		strategy: f.text(2), ageMax: f.duration(3), entriesMax: f.number(4), bytesMax: f.number(5), json: f.text(6),
		listed: strings.Split(f.text(7), ","),
	}
}

// allowsAll returns whether all calls are allowed without a permit. The decision may be nil, as for isForcedOpen.
func (d *decision) allowsAll() bool {
	return d != nil && d.share == allCalls && d.permits == "none"
}

func (d *decision) isForcedOpen() bool {
	return d != nil && State(d.rejection.State) == StateForcedOpen
}

// claimRetry returns whether this is the first call after the retry time. The next decision arrives slightly later.
func (d *decision) claimRetry() bool {
	wait := d.rejection.RetryAfter
	return wait > 0 && now()-d.received >= wait && !d.isRetried.Swap(true)
}

// reject returns the error for a call that the decision does not allow.
func (d *decision) reject() *RejectedError {
	rejection := d.rejection
	rejection.RetryAfter = max(rejection.RetryAfter-(now()-d.received), 0)
	return &rejection
}

var validNamespace = regexp.MustCompile(`^[\w.-]{1,63}$`)

// helloIn returns the first bytes of a connection in a namespace, which may be empty.
func helloIn(namespace string) (string, error) {
	if namespace == "" {
		return hello, nil
	}
	if !validNamespace.MatchString(namespace) {
		return "", fmt.Errorf("invalid namespace %q: expected 1 to 63 of A-Z a-z 0-9 . _ -", namespace)
	}
	return fmt.Sprintf("BRKD\x03\x80\x03\x80%c%s%s", len(namespace), namespace, hello), nil
}

func checkGreeting(greeting [8]byte) error {
	switch string(greeting[:4]) + string(greeting[6:]) {
	case "BRKD\x00\x00":
		return nil
	case "BRKD\x01\x00":
		return errors.New("the agent is too old for this library, or for namespaces; upgrade it")
	case "BRKD\x02\x00":
		return errors.New("the agent has reached its limit of connections; use one client per process")
	default:
		return errors.New("the socket does not belong to a breakerd agent")
	}
}

func acquireLine(service string, sampled int64, wait time.Duration, slotTicket string, progress scope.Progress) string {
	waitField := ""
	if wait > 0 {
		waitField = wireWait(wait)
	}
	text := fmt.Sprintf("acquire\t%s\t%d\t%s\t\t%s", service, sampled, waitField, slotTicket)
	if progress.Levels > 0 {
		text += fmt.Sprintf("\t%d\t%d", progress.Levels, progress.Ago.Microseconds())
	}
	return strings.TrimRight(text, "\t") + "\n"
}

func reportLine(service, ticket string, call ended, revision int64) string {
	return "report\t" + service + "\t" + ticket + "\t" + callFields(call, revision) + "\n"
}

// callFields formats the fields that "report" and "chosen" share.
func callFields(call ended, revision int64) string {
	origin := "service"
	if call.OwnFault {
		origin = "host"
	}
	// A policy's exceptions can turn an ignored call with a kind into a failure.
	if call.Result == Ignored && call.status != "" && revision >= statusRevision {
		call.Kind, call.classes = call.status, ""
	} else if call.Result == Ignored && (call.isChosen || !databaseKind.MatchString(call.Kind)) {
		call.Kind = ""
	}
	if call.Result == Failure && call.Kind == "" {
		call.Kind, _, _ = strings.Cut(call.classes, ",")
	}
	return fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s", call.Result, micros(call.took),
		wireText(call.Kind, 64), origin, micros(call.RetryAfter), wireText(call.classes, 1024))
}

// micros formats a duration, which is absent if it is zero.
func micros(duration time.Duration) string {
	if duration <= 0 {
		return ""
	}
	return strconv.FormatInt(duration.Microseconds(), 10)
}

// wireName makes a name fit into a line. A name that it changes is invalid, and stays so.
func wireName(name string) string {
	return wireText(name, 256)
}

func wireText(text string, bytesMax int) string {
	return strings.Map(func(letter rune) rune {
		if unicode.IsControl(letter) {
			return ' '
		}
		return letter
	}, text[:min(len(text), bytesMax)])
}
