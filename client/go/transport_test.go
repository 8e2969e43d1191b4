package breakerd_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// site is a server and its client, and a record of what both have seen.
type site struct {
	*http.Client
	url            string
	ctx            context.Context
	cancel, expire func()
	arrived        chan struct{}
	mutex          sync.Mutex
	seen           string
}

func newSite(t *testing.T, client *breakerd.Client, isHTTP2 bool) *site {
	s := &site{arrived: make(chan struct{}, 8)}
	s.ctx, s.expire = testkit.Deadline(context.Background())
	s.ctx, s.cancel = context.WithCancel(s.ctx)
	scheme := "http"
	if isHTTP2 {
		scheme = "https"
	}
	s.url, s.Client = serve(t, scheme, s), &http.Client{Transport: inMemory()}
	if client != nil {
		s.Transport = &breakerd.Transport{Client: client, Base: s.Transport, Name: func(*http.Request) string { return testkit.Service }}
	}
	t.Cleanup(s.cancel)
	return s
}

// withoutDraining allows a Close during a Read. net/http would wait for a timer and a mutex, which stops virtual time.
func (s *site) withoutDraining() *site {
	s.Transport.(*breakerd.Transport).Base.(*http.Transport).DisableKeepAlives = true
	return s
}

func (s *site) note(values ...any) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.seen += strings.ReplaceAll(fmt.Sprintln(values...), s.url[strings.Index(s.url, "//")+2:], "HOST")
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.arrived <- struct{}{}
	body, err := io.ReadAll(r.Body)
	if err != nil || r.URL.Path == "/silent" {
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	}
	s.note(r.Proto, r.Method, r.Host, r.URL, r.Header, r.ContentLength, r.TransferEncoding, r.Trailer, len(body), body[:min(len(body), 20)])
	w.Header()["Date"] = nil
	w.Header().Set("Content-Type", r.Header.Get("Accept"))
	send := func() { _, _ = io.WriteString(w, "ok"); w.(http.Flusher).Flush() }
	switch r.URL.Path {
	case "/404":
		http.NotFound(w, r)
	case "/503":
		http.Error(w, "busy", http.StatusServiceUnavailable)
	case "/204":
		w.WriteHeader(http.StatusNoContent)
	case "/307":
		http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
	case "/gzip":
		w.Header().Set("Content-Encoding", "gzip")
		_ = gzip.NewWriter(w).Close()
	case "/trailer":
		send()
		w.Header().Set(http.TrailerPrefix+"Sum", "1")
	case "/truncated":
		w.Header().Set("Content-Length", "9")
		send()
	case "/stalled":
		send()
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case "/large":
		_, _ = w.Write(make([]byte, 1<<20))
	case "/upgrade":
		socket, _, _ := w.(http.Hijacker).Hijack()
		_, _ = io.WriteString(socket, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n")
		_, _ = io.CopyN(socket, socket, 2)
		_ = socket.Close()
	default:
		_, _ = io.WriteString(w, "ok")
	}
}

// send posts a body, which may be nil.
func (s *site) send(path string, body io.Reader, changes ...func(*http.Request)) (*http.Response, error) {
	request := testkit.Must(http.NewRequestWithContext(s.ctx, http.MethodPost, s.url+path, body))
	for _, change := range changes {
		change(request)
	}
	response, err := s.Do(request)
	s.note(err == nil && response.Request == request)
	return response, err
}

// begin reads the first bytes of a response.
func (s *site) begin(path string, changes ...func(*http.Request)) *http.Response {
	response := testkit.Must(s.send(path, nil, changes...))
	s.note(io.ReadFull(response.Body, make([]byte, 2)))
	return response
}

func (s *site) read(r *http.Response, err error) {
	if s.note(err); err == nil {
		body, err := io.ReadAll(r.Body)
		s.note(r.Status, r.Header, r.ContentLength, r.Uncompressed, r.Trailer, r.Body == http.NoBody, string(body), err)
		s.note(r.Body.Close(), r.Request.Context().Err())
	}
}

// later acts once the server has kept the caller waiting.
func (s *site) later(act func()) {
	go func() { <-s.arrived; time.Sleep(testkit.Stall); act() }()
}

func with(name, value string) func(*http.Request) {
	return func(request *http.Request) { request.Header.Set(name, value) }
}

func unsized(text string) io.Reader { return io.MultiReader(strings.NewReader(text)) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(buffer []byte) (int, error) { return f(buffer) }

// httpCases follow the documentation of http.Client, http.Request and http.Response.
var httpCases = []struct {
	name, results string
	run           func(*site)
}{
	{"Get, Head and PostForm", "success success success", func(s *site) {
		s.read(s.Get(s.url + "/?a=b"))
		s.read(s.Head(s.url))
		s.read(s.PostForm(s.url, url.Values{"a": {"b"}}))
	}},
	{"bodies", "success success success success success", func(s *site) {
		for _, body := range []io.Reader{nil, http.NoBody, unsized(""), unsized("data"), bytes.NewReader(make([]byte, 1<<17))} {
			s.read(s.send("/", body))
		}
	}},
	{"fields", "success", func(s *site) {
		s.read(s.send("/", unsized("data"), with("Expect", "100-continue"), func(r *http.Request) {
			r.Host, r.Close, r.Trailer = "shop.test", true, http.Header{"Sum": {"1"}}
			r.SetBasicAuth("user", "password")
		}))
	}},
	{"redirect with GetBody", "success", func(s *site) { s.read(s.send("/307", bytes.NewReader(make([]byte, 1<<17)))) }},
	{"redirect that is not followed", "success failure", func(s *site) {
		s.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		s.read(s.Get(s.url + "/307"))
		s.read(s.Get(s.url + "/503"))
	}},
	{"responses and reused connections", "success ignored failure success success failure", func(s *site) {
		s.ctx = httptrace.WithClientTrace(s.ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { s.note(got.Reused) }})
		for _, path := range []string{"/204", "/404", "/503", "/gzip", "/trailer", "/truncated"} {
			s.read(s.send(path, nil))
		}
	}},
	{"upgrade", "success", func(s *site) {
		response := testkit.Must(s.send("/upgrade", nil, with("Connection", "upgrade"), with("Upgrade", "echo")))
		s.note(io.WriteString(response.Body.(io.Writer), "hi"))
		s.read(response, nil)
	}},
	{"read after Close", "success", func(s *site) { r := s.begin("/stalled"); s.note(r.Body.Close()); s.read(r, nil) }},
	{"dropped", "success", func(s *site) { s.begin("/stalled"); s.cancel() }},
	{"read after the deadline", "success", func(s *site) {
		response := s.begin("/stalled")
		s.expire()
		<-s.ctx.Done()
		s.read(response, nil)
	}},
	{"cancelled download", "success", func(s *site) { r := s.begin("/stalled"); s.cancel(); s.read(r, nil) }},
	{"cancelled stream", "success", func(s *site) {
		response := s.begin("/stalled", with("Accept", "text/event-stream"))
		s.later(s.cancel)
		s.read(response, nil)
	}},
	{"cancelled stall", "abandoned", func(s *site) {
		response := testkit.Must(s.send("/stalled", nil))
		time.AfterFunc(3*testkit.Stall, s.cancel)
		s.read(response, nil)
	}},
	{"cancelled before", "cancelled", func(s *site) { s.cancel(); s.read(s.send("/", nil)) }},
	{"cancelled wait", "abandoned", func(s *site) { s.later(s.cancel); s.read(s.send("/silent", nil)) }},
	{"Request.Cancel", "abandoned", func(s *site) {
		cancel := make(chan struct{})
		s.later(func() { close(cancel) })
		s.read(s.send("/silent", nil, func(r *http.Request) { r.Cancel = cancel })) //nolint:staticcheck // Deprecated, but supported.
	}},
	{"deadline after an upload", "timeout", func(s *site) { s.later(s.expire); s.read(s.send("/silent", unsized("data"))) }},
	{"failed source", "cancelled", func(s *site) { s.read(s.send("/silent", iotest.ErrReader(io.ErrUnexpectedEOF))) }},
	{"cancelled upload", "cancelled", func(s *site) {
		s.later(s.cancel)
		_, err := s.send("/silent", readerFunc(func([]byte) (int, error) { time.Sleep(30 * time.Millisecond); return 1, nil }))
		s.note(err != nil)
	}},
	{"wrong length", "cancelled", func(s *site) {
		// net/http returns either of two errors, also without a guard.
		_, err := s.send("/silent", unsized("data"), func(r *http.Request) { r.ContentLength = 2 })
		s.note(err != nil)
	}},
	{"invalid header", "cancelled", func(s *site) { s.read(s.send("/", nil, with("A", "\n"))) }},
}

func TestTransportChangesNothing(t *testing.T) {
	for _, row := range httpCases {
		for protocol, isHTTP2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
			if isHTTP2 && row.name == "upgrade" { // HTTP/2 has none.
				continue
			}
			testkit.Compare(t, row.name+"/"+protocol, row.results, func(t *testing.T, client *breakerd.Client) string {
				s := newSite(t, client, isHTTP2)
				row.run(s)
				return s.seen
			})
		}
	}
}

func TestPolicyTimeoutLimitsOnlyWaitsForTheService(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Timeout: time.Second})
		s := newSite(t, client, false)
		late := s.begin("/large")
		_, silent := s.send("/silent", nil)
		_, stalled := io.ReadAll(s.begin("/stalled").Body)
		if _, err := io.ReadAll(late.Body); err != nil || !errors.Is(silent, context.DeadlineExceeded) || stalled != context.DeadlineExceeded {
			t.Error(err, silent, stalled)
		}
		if client.Flush(); strings.Count(agent.Results(), "timeout") != 2 || !strings.Contains(agent.Results(), "success") {
			t.Error(agent.Results())
		}
	})
}

func TestUnreadBodyReturnsItsPermitWithTheLatencyOfItsResponse(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		began := time.Now()
		newSite(t, client, false).begin("/large")
		took := time.Since(began)
		testkit.ExpectResults(t, agent, client, "success")
		if got := agent.Reports()[0].Took; got != took {
			t.Error(got, took)
		}
	})
}

func TestUnreadBodyHoldsNoProbeOfAnOuterGuard(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{State: "half_open"})
		s := newSite(t, client, false)
		ctx := s.ctx
		for range 8 {
			permit := testkit.Must(client.Service(testkit.Service).Acquire(ctx))
			defer permit.ReportError(nil)
			s.ctx = permit.Context()
			testkit.Must(s.send("/stalled", nil))
		}
		testkit.ExpectResults(t, agent, client, "success"+strings.Repeat(" success", 7))
	})
}

func TestFailedSourceIsNoFailureOfAnOuterGuard(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		s := newSite(t, fake.Client, false)
		_, err := breakerd.Do(s.ctx, fake.Service(testkit.Service), func(ctx context.Context) (*http.Response, error) {
			s.ctx = ctx
			response, first := s.send("/silent", iotest.ErrReader(io.ErrClosedPipe))
			s.read(s.send("/silent", iotest.ErrReader(io.ErrNoProgress)))
			return response, first
		})
		if got := results(fake, testkit.Service); got != "" || !errors.Is(err, io.ErrClosedPipe) {
			t.Error(got, err)
		}
	})
}

func TestClosedBodyIsNoFailureOfAnOuterGuard(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for mediaType, closeBody := range map[string]func(*site, io.Closer){
			"text/plain":        func(_ *site, body io.Closer) { _ = body.Close() },
			"text/event-stream": func(s *site, body io.Closer) { s.later(func() { _ = body.Close() }) },
		} {
			for _, isHTTP2 := range []bool{false, true} {
				fake := breakerd.NewFake()
				s := newSite(t, fake.Client, isHTTP2).withoutDraining()
				_, err := breakerd.DoWithFallback(s.ctx, fake.Service(testkit.Service), func(ctx context.Context) ([]byte, error) {
					s.ctx = ctx
					body := s.begin("/stalled", with("Accept", mediaType)).Body
					closeBody(s, body)
					return io.ReadAll(body)
				}, func(error) ([]byte, error) { return nil, nil })
				if got := results(fake, testkit.Service); got != "success " || err == nil {
					t.Error(mediaType, isHTTP2, got, err)
				}
			}
		}
	})
}

func TestStalledBodyIsAlsoAbandonedInAnOuterGuard(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for name, leave := range map[string]func(io.Closer, context.CancelCauseFunc){
			"Close":  func(body io.Closer, _ context.CancelCauseFunc) { _ = body.Close() },
			"cancel": func(_ io.Closer, cancel context.CancelCauseFunc) { cancel(io.ErrNoProgress) },
		} {
			for _, isHTTP2 := range []bool{false, true} {
				fake := breakerd.NewFake()
				s := newSite(t, fake.Client, isHTTP2).withoutDraining()
				_, err := breakerd.DoWithFallback(s.ctx, fake.Service(testkit.Service), func(ctx context.Context) ([]byte, error) {
					ctx, cancel := context.WithCancelCause(ctx)
					s.ctx = ctx
					body := testkit.Must(s.send("/stalled", nil)).Body
					time.AfterFunc(3*testkit.Stall, func() { leave(body, cancel) })
					return io.ReadAll(body)
				}, func(error) ([]byte, error) { return nil, nil })
				if got := results(fake, testkit.Service); got != "abandoned " || err != nil {
					t.Error(name, isHTTP2, got, err)
				}
			}
		}
	})
}
