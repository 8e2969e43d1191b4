package breakerd_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

const (
	beyondPatience = 800 * time.Millisecond
	longSilence    = 1300 * time.Millisecond
	beyondDeferral = 5300 * time.Millisecond
)

var errEvent = errors.New("the stream has an error event")

// chat is a service whose streams the test feeds.
type chat struct {
	*testing.T
	agent   *testkit.Agent
	client  *breakerd.Client
	checked int // The reports that have been compared.
}

// chatStream is a response's body, and the server's end of it.
type chatStream struct {
	io.ReadCloser
	events         chan string
	cancel, expire func()
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }

func (c *chat) open(ctx context.Context) *chatStream {
	s := &chatStream{events: make(chan string, 8)}
	ctx, expire := deadlineWithValues(ctx)
	ctx, s.cancel = context.WithCancel(ctx)
	s.expire = func() { expire(); <-ctx.Done() }
	c.Cleanup(s.cancel)
	base := transportFunc(func(request *http.Request) (*http.Response, error) {
		body := readerFunc(func(buffer []byte) (int, error) {
			select {
			case event, isOpen := <-s.events:
				if !isOpen {
					return 0, io.EOF
				}
				return copy(buffer, event), nil
			case <-request.Context().Done():
				return 0, request.Context().Err()
			}
		})
		header := http.Header{"Content-Type": {"text/event-stream"}}
		return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(body)}, nil
	})
	request := testkit.Must(http.NewRequestWithContext(ctx, http.MethodPost, "http://chat/", nil))
	s.ReadCloser = testkit.Must((&breakerd.Transport{Client: c.client, Base: base}).RoundTrip(request)).Body
	return s
}

// deadlineWithValues is like testkit.Deadline, but passes on the guards around it.
func deadlineWithValues(parent context.Context) (context.Context, func()) {
	ctx, expire := testkit.Deadline(parent)
	return withValues{ctx, context.WithoutCancel(parent)}, expire
}

type withValues struct {
	context.Context
	values context.Context
}

func (c withValues) Value(key any) any { return c.values.Value(key) }

func (c *chat) start() *chatStream { return c.open(context.Background()) }

func (s *chatStream) read() error {
	_, err := s.Read(make([]byte, 8))
	return err
}

func (s *chatStream) readEvent() *chatStream {
	s.events <- "x"
	testkit.Must(0, s.read())
	return s
}

func (s *chatStream) finish() {
	close(s.events)
	_ = s.read()
}

func (s *chatStream) giveUpAfter(wait time.Duration, giveUp func()) error {
	time.AfterFunc(wait, giveUp)
	return s.read()
}

// guard is a guard around a request and its reading.
func (c *chat) guard(call func(context.Context) error) {
	_, _ = breakerd.Do(context.Background(), c.client.Service("chat"), func(ctx context.Context) (int, error) { return 0, call(ctx) })
}

func (c *chat) failAfterEvent(ctx context.Context) error {
	c.open(ctx).readEvent().finish()
	return errEvent
}

// expect compares the reports since the last comparison, without the permits that were returned at the headers.
func (c *chat) expect(want string) {
	c.Helper()
	var got []string
	testkit.WaitFor(c.T, want, func() bool {
		c.client.Flush()
		got = strings.Fields(strings.ReplaceAll(c.agent.Results(), "cancelled", ""))[c.checked:]
		return len(got) >= len(strings.Fields(want))
	})
	if c.checked += len(got); strings.Join(got, " ") != want {
		c.Errorf("counted %q, want %q", got, want)
	}
}

func (c *chat) expectInFlight(want int) {
	c.Helper()
	testkit.WaitFor(c.T, "the calls in flight", func() bool { return c.client.Flush() && c.agent.InFlight() == want })
}

func (c *chat) follow(policy testkit.Policy) {
	c.agent.Set(policy)
	c.client.Flush()
}

func (c *chat) stallAndProbe() {
	s := c.start()
	_ = s.giveUpAfter(testkit.Stall, s.expire)
	c.expect("timeout")
	c.follow(testkit.Policy{State: "half_open"})
}

// Each case begins with a name that is prompt, and whose streams end by themselves.
var stallCases = map[string]func(*chat){
	"timeout before the first data": func(c *chat) {
		s := c.start()
		if err := s.giveUpAfter(testkit.Stall, s.expire); err != context.DeadlineExceeded {
			c.Error(err)
		}
		c.expect("timeout")
	},
	"cancellation within and beyond the patience": func(c *chat) {
		early, late := c.start(), c.start()
		_ = late.giveUpAfter(beyondPatience, late.cancel)
		_ = early.giveUpAfter(10*time.Millisecond, early.cancel)
		c.expect("timeout success")
	},
	"Close during a long silence": func(c *chat) {
		s := c.start().readEvent()
		_ = s.giveUpAfter(longSilence, func() { _ = s.Close(); s.cancel() })
		c.expect("timeout")
	},
	"stall after a reported success": func(c *chat) {
		s := c.start().readEvent()
		time.Sleep(beyondDeferral)
		c.expect("success")
		_ = s.readEvent().giveUpAfter(longSilence, s.cancel)
		c.expect("timeout")
	},
	"deadline while data flows": func(c *chat) {
		s := c.start().readEvent()
		_ = s.giveUpAfter(testkit.Stall, s.expire)
		c.expect("success")
	},
	"late and paused readers": func(c *chat) {
		late, paused := c.start(), c.start().readEvent()
		time.Sleep(longSilence)
		c.expectInFlight(0)
		c.expect("")
		late.expire()
		_ = late.read()
		paused.readEvent().finish()
		c.expect("success success")
	},
	"closed, cancelled and dropped unread": func(c *chat) {
		_ = c.start().readEvent().Close()
		c.start().cancel()
		c.expect("success success")
		c.start()
		c.expect("success")
	},
	"stalled streams are in flight until a later one overtakes them": func(c *chat) {
		thinker := c.start()
		go func() { _ = thinker.read() }()
		c.expectInFlight(1)
		later := c.start()
		go func() { _ = later.read() }()
		c.expectInFlight(2)
		later.events <- "x"
		c.expectInFlight(0)
		thinker.cancel()
		c.expect("timeout")
	},
	"a late answer ends the counting": func(c *chat) {
		thinker, waiting := c.start(), c.start()
		go func() { _ = waiting.read() }()
		testkit.Must(0, thinker.giveUpAfter(beyondDeferral, func() { thinker.events <- "x" }))
		c.expect("success success")
	},
	"max_concurrent and the policy's timeout end at the headers": func(c *chat) {
		c.follow(testkit.Policy{Permits: true, Slots: 1, Timeout: beyondPatience})
		stalled := c.start()
		go func() { _ = stalled.read() }()
		c.expectInFlight(1)
		time.Sleep(beyondPatience)
		c.start().readEvent().finish()
		close(stalled.events)
		c.expect("success success")
		for _, report := range c.agent.Reports() {
			if report.Took >= beyondPatience {
				c.Error(report)
			}
		}
	},
	"a probe counts at its headers": func(c *chat) {
		c.follow(testkit.Policy{State: "half_open"})
		c.start()
		c.client.Flush()
		if got := len(c.agent.Reports()); got != c.checked+1 {
			c.Error(got)
		}
	},
	"a probe of a troubled name keeps its permit": func(c *chat) {
		c.stallAndProbe()
		s := c.start()
		c.expectInFlight(1)
		_ = s.giveUpAfter(beyondDeferral, s.expire)
		c.start().readEvent().finish()
		c.expect("timeout success")
	},
	"three good probes end the trouble": func(c *chat) {
		c.stallAndProbe()
		for range 3 {
			s := c.start()
			c.expect("")
			s.readEvent().finish()
			c.expect("success")
		}
		c.guard(c.failAfterEvent)
		c.guard(c.failAfterEvent)
		c.expect("success failure")
	},
	"a guard holds such a probe for a limited time": func(c *chat) {
		c.stallAndProbe()
		c.guard(func(ctx context.Context) error {
			c.open(ctx).readEvent().finish()
			c.expect("")
			c.expect("success")
			return nil
		})
		c.expect("")
	},
	"an error event fails a guard, and then its probes": func(c *chat) {
		c.guard(c.failAfterEvent)
		c.follow(testkit.Policy{State: "half_open"})
		c.guard(c.failAfterEvent)
		c.expect("failure failure")
	},
	"an error event fails a guard around the guard of the request": func(c *chat) {
		c.guard(func(ctx context.Context) error {
			open := func(ctx context.Context) (*chatStream, error) { return c.open(ctx), nil }
			testkit.Must(breakerd.Do(ctx, c.client.Service("chat"), open)).readEvent().finish()
			return errEvent
		})
		c.expect("failure")
	},
	"a stall counts once inside a guard": func(c *chat) {
		for _, pause := range []time.Duration{0, beyondDeferral} {
			c.guard(func(ctx context.Context) error {
				s := c.open(ctx).readEvent()
				time.Sleep(pause)
				return s.giveUpAfter(longSilence, s.cancel)
			})
			c.expect("timeout")
		}
	},
}

func newChat(t *testing.T) *chat {
	c := &chat{T: t}
	c.agent, c.client = testkit.Connect(t, testkit.Policy{})
	return c
}

func TestStalledStreams(t *testing.T) {
	for name, run := range stallCases {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newChat(t)
				for range 6 {
					c.start().readEvent().finish()
					c.expect("success")
				}
				run(c)
				c.expectInFlight(0)
			})
		})
	}
}

func TestSubscriptionThatReconnectsAtEachTimeoutNeverStalls(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newChat(t)
		for round := range 8 {
			s := c.start()
			if round != 6 {
				s.readEvent()
			}
			_ = s.giveUpAfter(testkit.Stall, s.expire)
			c.expect("success")
		}
	})
}

func TestStallCountsForItsAddress(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, equalWeights)
		var script http.HandlerFunc = func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Content-Type", "text/event-stream"); r.URL.Path == "/stall" {
				w.(http.Flusher).Flush()
				<-r.Context().Done()
				// TLS announces a close before it stops reading, so a body could still reach the caller.
				panic(http.ErrAbortHandler)
			}
		}
		p.script.Store(&script)
		web := p.web(client, p.base())
		for range 5 {
			p.get(web, "/")
		}
		ctx, expire := testkit.Deadline(context.Background())
		response := testkit.Must(web.Do(testkit.Must(http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/stall", nil))))
		time.AfterFunc(testkit.Stall, expire)
		_, _ = bodyOf(response, nil)
		testkit.ExpectResults(t, agent, client, strings.Repeat("success ", 5)+"timeout")
		if !p.isReported(agent, podA, "timeout") && !p.isReported(agent, podB, "timeout") {
			t.Error(agent.Lines("chosen"))
		}
	})
}
