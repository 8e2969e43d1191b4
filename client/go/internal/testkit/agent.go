package testkit

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

// Policy is what an [Agent] answers.
type Policy struct {
	Timeout time.Duration
	// Permits makes each call ask.
	Permits bool
	// TimesSample lets the client time only the first calls of each batch.
	TimesSample bool
	// State is "half_open" for probes, "forced_open" for rejections, "closed" for tolerated failures, or empty.
	State string
	// MayRetry allows retries although there is a State.
	MayRetry bool
	// OnlyContinued gives the decision a share of zero, and rejects the calls that do not continue a request.
	OnlyContinued bool
	// Holds answers each question with "pool_wait".
	Holds bool
	// Slots limits the unreported permits, unless it is zero.
	Slots int
	// Weights are the lines that answer "choosing", with spaces for tabs.
	Weights string
	// ForcedOpen has the endpoints that reject calls.
	ForcedOpen []string
}

// Report is one call, as the agent has received it.
type Report struct {
	Result, Kind, Classes string
	Took                  time.Duration
}

// Agent speaks the line protocol to one client about one service, and records what it receives.
type Agent struct {
	Socket string

	mutex             sync.Mutex
	policy            Policy
	service           string
	reports           []Report
	permits, inFlight int
	waits             int
	lines             [][]string
	connection        net.Conn
}

var agents atomic.Int64

// NewAgent returns an agent that does not listen yet. In virtual time, its socket is in memory.
func NewAgent(t *testing.T, policy Policy) *Agent {
	if virtual.IsRunning() {
		return &Agent{Socket: fmt.Sprint(virtual.SocketPrefix, agents.Add(1)), policy: policy}
	}
	// The path of t.TempDir can be too long for a socket.
	directory := Must(os.MkdirTemp("", "breakerd"))
	t.Cleanup(func() { _ = os.RemoveAll(directory) })
	return &Agent{Socket: filepath.Join(directory, "a"), policy: policy}
}

// Start serves a client until it disconnects.
func (a *Agent) Start(t *testing.T) {
	listener := Must(Listen("unix", a.Socket))
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		if connection, err := listener.Accept(); err == nil {
			_ = listener.Close()
			a.serve(connection)
			_ = connection.Close()
		}
	}()
}

// Set changes the policy. The client receives it with its next flush.
func (a *Agent) Set(policy Policy) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.policy = policy
}

// Reports returns all calls so far.
func (a *Agent) Reports() []Report {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return slices.Clone(a.reports)
}

// Results returns the results of all calls so far, separated by spaces.
func (a *Agent) Results() string {
	var results []string
	for _, report := range a.Reports() {
		results = append(results, report.Result)
	}
	return strings.Join(results, " ")
}

// InFlight counts the unreported permits and the other calls in flight.
func (a *Agent) InFlight() int {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return a.permits + a.inFlight
}

// Waits counts the answers with "pool_wait".
func (a *Agent) Waits() int {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return a.waits
}

// Numbers returns one field of all lines with this verb so far.
func (a *Agent) Numbers(verb string, field int) (numbers []int) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	for _, line := range a.lines {
		if line[0] == verb && field < len(line) {
			numbers = append(numbers, Must(strconv.Atoi(line[field])))
		}
	}
	return numbers
}

// Lines returns all lines with these verbs so far, as their fields.
func (a *Agent) Lines(verbs ...string) [][]string {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(a.lines), func(line []string) bool { return !slices.Contains(verbs, line[0]) })
}

// Stop disconnects the client.
func (a *Agent) Stop() {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	_ = a.connection.Close()
}

func (a *Agent) serve(connection net.Conn) {
	const heartbeat = "heartbeat\t8\n"
	a.mutex.Lock()
	a.connection = connection
	a.mutex.Unlock()
	send := func(text string) bool {
		_, err := io.WriteString(connection, text)
		return err == nil
	}
	_, _ = io.CopyN(io.Discard, connection, 8)
	send("BRKD\x02\x80\x00\x00" + heartbeat)
	go func() {
		for send(heartbeat) {
			time.Sleep(100 * time.Millisecond)
		}
	}()
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		send(a.answer(strings.Split(lines.Text(), "\t")))
	}
}

func (a *Agent) answer(fields []string) string {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.lines = append(a.lines, fields)
	switch fields[0] {
	case "choosing":
		return a.weights()
	case "acquire":
		if slices.Contains(a.policy.ForcedOpen, fields[1]) {
			return "rejected\t\t" + fields[1] + "\tforced_open\n"
		}
		if a.service = fields[1]; a.policy.State == "forced_open" {
			return "rejected\t\t" + a.service + "\tforced_open\n"
		}
		if a.policy.OnlyContinued && len(fields) < 8 {
			return "rejected\t\t" + a.service + "\thalf_open\n"
		}
		if a.policy.Holds {
			a.waits++
			return "rejected\t\t" + a.service + "\tclosed\tpool_wait\n"
		}
		if a.policy.Slots > 0 && a.permits >= a.policy.Slots {
			return "rejected\t\t" + a.service + "\tclosed\tmax_concurrent\town\t60000000\n"
		}
		a.permits++
		return a.decision() + "granted\t\tpermit\t" + a.terms() + "\n"
	case "sync":
		return a.decision() + a.weights() + "synced\n"
	case "used":
		a.inFlight = Must(strconv.Atoi(fields[4]))
	case "succeeded":
		for range Must(strconv.Atoi(fields[3])) {
			a.reports = append(a.reports, Report{Result: "success"})
		}
	case "report":
		if fields[2] == "permit" {
			a.permits--
		}
		took, _ := time.ParseDuration(fields[4] + "us")
		a.reports = append(a.reports, Report{fields[3], fields[5], strings.Join(fields[8:], "\t"), took})
	}
	return ""
}

func (a *Agent) weights() string {
	return strings.ReplaceAll(a.policy.Weights, " ", "\t")
}

func (a *Agent) terms() string {
	mayRetry := 0
	if a.policy.State == "" || a.policy.MayRetry {
		mayRetry = 1
	}
	share := 1_000_000
	if a.policy.OnlyContinued {
		share = 0
	}
	return fmt.Sprintf("%d\t%d\t%d", share, a.policy.Timeout.Microseconds(), mayRetry)
}

func (a *Agent) decision() string {
	permits, timesAll := "none", "1"
	if a.policy.TimesSample {
		timesAll = "0"
	}
	if a.policy.Permits || a.policy.State != "" {
		permits = "required"
	}
	return strings.Join([]string{"decision", a.service, "copy", a.terms(), permits, timesAll, a.service, a.policy.State}, "\t") + "\n"
}
