package breakerd_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptrace"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

func (p *pods) weight(host string, millionths int) string {
	return fmt.Sprintf("weight api %s:%s %d 0 0\n", host, p.port, millionths)
}

func (p *pods) isReported(agent *testkit.Agent, host, result string) bool {
	return slices.ContainsFunc(agent.Lines("chosen"), func(line []string) bool { return line[2] == host+":"+p.port && line[5] == result })
}

func podOf(body string) string { return strings.Split(body, " ")[0] }

func TestBalanceFollowsWeights(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, equalWeights)
		web := p.web(client, p.base())
		getWith := func(weights string) string {
			agent.Set(testkit.Policy{Weights: weights})
			client.Flush()
			return p.get(web, "/")
		}
		first := getWith(equalWeights)
		pod := podOf(first)
		expectText(t, getWith(p.weight(pod, 250_000)+equalWeights), first)
		expectText(t, getWith(p.weight(pod, 1)+"weights api 0 0 1000\n"), first)
		expectText(t, getWith(p.weight(podA, 0)+p.weight(podB, 0)+equalWeights), first)
		other := podOf(getWith(p.weight(pod, 1) + equalWeights))
		expectOther(t, other, pod)
		expectText(t, podOf(getWith(p.weight(other, 0)+"weights api 0 0 1000\n")), pod)
		p.get(web, "/fail")
		testkit.ExpectResults(t, agent, client, strings.Repeat("success ", 6)+"failure")
		if !p.isReported(agent, pod, "failure") || !p.isReported(agent, other, "success") {
			t.Error(agent.Lines("chosen"))
		}
		getWith(p.weight(podA, 0) + p.weight(podB, 0) + equalWeights)
	})
}

func TestBalanceFollowsAnswerAndReportsNoSingleAddress(t *testing.T) {
	p := newPods(t, "http")
	agent, client, _ := weighted(t, equalWeights)
	web := p.web(client, p.base())
	p.resolveTo("::1", podA)
	first := p.get(web, "/")
	p.resolveTo(podB)
	expectText(t, p.get(web, "/fail"), first)
	expectText(t, podOf(p.get(web, "/")), podB)
	client.Flush()
	expectText(t, fmt.Sprint(agent.Lines("choosing", "chosen")), "[]")
}

func TestBalanceLeavesAndReportsFrozenHandshake(t *testing.T) {
	p := newPods(t, "h2")
	p.resolveTo(podFrozen, podA)
	agent, client, _ := weighted(t, p.weight(podA, 1)+equalWeights)
	expectText(t, podOf(p.get(p.web(client, p.base()), "/")), podA)
	if testkit.ExpectResults(t, agent, client, "success"); !p.isReported(agent, podFrozen, "failure") {
		t.Error(agent.Lines("chosen"))
	}
}

func TestBalanceChoosesWithStandardDialers(t *testing.T) {
	p := newPods(t, "http")
	p.resolveTo(podA, podB)
	standard := http.DefaultTransport.(*http.Transport)
	proxy := standard.Proxy
	defer func() { standard.Proxy = proxy }()
	standard.Proxy = nil
	bare := &http.Transport{}
	for _, base := range []http.RoundTripper{nil, standard, standard.Clone(), bare} {
		_, client, _ := weighted(t, p.weight(podA, 0)+equalWeights)
		expectText(t, podOf(p.get(p.web(client, base), "/")), podB)
	}
	if bare.DialContext != nil || bare.DialTLSContext != nil || bare.ForceAttemptHTTP2 {
		t.Error("the base has changed")
	}
}

func TestBalanceKeepsOwnDialerAndLogsOnce(t *testing.T) {
	p := newPods(t, "h2")
	file := testkit.Must(os.Create(filepath.Join(t.TempDir(), "log")))
	client := breakerd.New(breakerd.Options{Socket: file.Name() + ".sock", Logger: slog.New(slog.NewTextHandler(file, nil))})
	defer client.Close()
	base := p.base()
	web := p.web(client, base)
	p.get(web, "/")
	forbidden := errors.New("forbidden")
	forbid := func(string, string, syscall.RawConn) error { return forbidden }
	base.DialContext = (&net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second, Control: forbid}).DialContext
	if _, err := web.Get(p.url); !errors.Is(err, forbidden) {
		t.Errorf("got %v", err)
	}
	base.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		expectText(t, address, "api.test:"+p.port)
		return net.Dial(network, address)
	}
	expectOther(t, p.get(web, "/fail"), p.get(web, "/"))
	if logged := string(testkit.Must(os.ReadFile(file.Name()))); strings.Count(logged, "own dialer") != 1 {
		t.Error(logged)
	}
}

func TestBalanceOnlyGuardsThroughProxy(t *testing.T) {
	p := newPods(t, "http")
	var asked atomic.Int64
	proxied := &http.Transport{Proxy: func(*http.Request) (*url.URL, error) {
		asked.Add(1)
		return url.Parse("http://" + podB + ":" + p.port)
	}}
	for _, base := range []http.RoundTripper{proxied, wrapped{proxied}} {
		agent, client, _ := weighted(t, equalWeights)
		web := p.web(client, base)
		first := p.get(web, "/fail")
		expectText(t, p.get(web, "/"), first)
		expectText(t, fmt.Sprint(podOf(first), " ", asked.Swap(0)), podB+" 2")
		testkit.ExpectResults(t, agent, client, "failure success")
	}
}

// observe returns what the program, its hooks and the server see of a request.
func observe(transport http.RoundTripper, request *http.Request) string {
	var mutex sync.Mutex
	var seen string
	note := func(values ...any) string {
		mutex.Lock()
		defer mutex.Unlock()
		seen += fmt.Sprintln(values...)
		return seen
	}
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		GetConn:           func(address string) { note("get", address) },
		DNSStart:          func(lookup httptrace.DNSStartInfo) { note(lookup) },
		DNSDone:           func(lookup httptrace.DNSDoneInfo) { note(lookup.Addrs) },
		ConnectStart:      func(_, address string) { note("connect", address) },
		TLSHandshakeStart: func() { note("handshake") },
		TLSHandshakeDone:  func(state tls.ConnectionState, err error) { note(state.NegotiatedProtocol, err) },
		GotConn:           func(got httptrace.GotConnInfo) { note(fmt.Sprintf("%T", got.Conn)) },
	})
	response, err := (&http.Client{Transport: transport, Jar: testkit.Must(cookiejar.New(nil))}).Do(request.Clone(ctx))
	if err == nil {
		note(response.Request.URL, response.Request.Context() == ctx, response.TLS != nil)
	}
	return note(bodyOf(response, err))
}

func TestBalanceChangesNothingElse(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		for name, change := range map[string]func(*http.Transport, *http.Request){
			"redirect":    func(*http.Transport, *http.Request) {},
			"host":        func(_ *http.Transport, r *http.Request) { r.Host = "other" },
			"certificate": func(_ *http.Transport, r *http.Request) { r.URL.Host = "other.test:" + p.port },
			"refused":     func(*http.Transport, *http.Request) { p.resolveTo(podRefusing) },
			"unknown":     func(*http.Transport, *http.Request) { p.resolveTo() },
			"websocket": func(_ *http.Transport, r *http.Request) {
				r.Header = http.Header{"Connection": {"keep-alive, Upgrade"}, "Upgrade": {"websocket"}}
			},
			"HTTP/2 off": func(b *http.Transport, _ *http.Request) {
				b.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
			},
			"HTTP/2 by default": func(b *http.Transport, _ *http.Request) {
				*b = http.Transport{}
				b.CloseIdleConnections() // Settles the protocols.
				b.TLSClientConfig.RootCAs, b.TLSClientConfig.Certificates = p.tls.RootCAs, p.tls.Certificates
			},
			"frozen": func(b *http.Transport, r *http.Request) {
				p.resolveTo(podFrozen)
				b.TLSHandshakeTimeout, r.URL.Scheme = 50*time.Millisecond, "https"
			},
		} {
			seen := map[bool]string{}
			for _, balances := range []bool{false, true} {
				p.resolveTo(podA)
				base, request := p.base(), testkit.Must(http.NewRequest("GET", p.url+"/login", nil))
				change(base, request)
				seen[balances] = name + observe(&breakerd.Transport{Client: breakerd.NewFake().Client, Base: base, Balance: balances}, request)
			}
			expectText(t, seen[true], seen[false])
		}
	})
}

func TestBalanceReportsEachNewAnswer(t *testing.T) {
	p := newPods(t, "http")
	agent, client, api := weighted(t, equalWeights)
	web := p.web(client, &http.Transport{DisableKeepAlives: true})
	p.resolveTo("::1", podA)
	p.get(web, "/")
	expectText(t, linesOf(agent, client, "choosing"), "[]")
	for _, answer := range [][]string{{podA}, {podA, podB}, {podB, podA}} {
		p.resolveTo(answer...)
		p.get(web, "/")
	}
	p.resolveTo(podB)
	testkit.Must(bodyOf(web.Get("http://" + podB + ":" + p.port)))
	duringCallTo(api, "a", func(ctx context.Context) error {
		return testkit.Must(web.Do(testkit.Must(http.NewRequestWithContext(ctx, "GET", p.url, nil)))).Body.Close()
	})
	want := "[[lookup api api.test:%[1]s 0 %[2]s:%[1]s] [lookup api api.test:%[1]s 0 %[2]s:%[1]s,%[3]s:%[1]s]]"
	expectText(t, linesOf(agent, client, "lookup"), fmt.Sprintf(want, p.port, podA, podB))
}
