package breakerd_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"

	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func (p *pods) askForTest(host string) string {
	return fmt.Sprintf("test api %s:%s\n", host, p.port)
}

func (p *pods) out(host string) string {
	return fmt.Sprintf("out api %s:%s\n", host, p.port)
}

func TestBalanceTestsAddressOnceOnItsOwnConnection(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, p.weight(podB, 0)+equalWeights)
		web := p.web(client, p.base())
		usual := p.get(web, "/")
		agent.Set(testkit.Policy{Weights: p.askForTest(podB) + p.askForTest("127.0.0.9") + equalWeights})
		client.Flush()
		var tests []int
		for call := range 30 {
			if body := p.get(web, "/"); body != usual {
				expectText(t, podOf(body), podB)
				tests = append(tests, call)
			}
		}
		expectText(t, fmt.Sprint(tests), "[10]")
		testkit.ExpectResults(t, agent, client, strings.Repeat("success ", 30)+"success")
		testkit.WaitFor(t, "the end of the test", func() bool { return p.closed.Load() == 1 && p.isReported(agent, podB, "success") })
		if lines := agent.Lines("testing"); len(lines) != 1 {
			t.Error(lines)
		}
	})
}

func TestBalanceLeavesAddressThatIsOutAndTestsItAtOnce(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, p.weight(podA, 0)+equalWeights)
		web := p.web(client, p.base())
		podsWith := func(weights string) string {
			agent.Set(testkit.Policy{Weights: weights + equalWeights})
			client.Flush()
			return podOf(p.get(web, "/")) + " " + podOf(p.get(web, "/"))
		}
		expectText(t, podsWith(p.weight(podA, 0)), podB+" "+podB)
		expectText(t, podsWith(p.out(podB)), podA+" "+podA)
		expectText(t, podsWith(p.out(podB)+p.askForTest(podB)), podB+" "+podA)
		expectText(t, podsWith(p.out(podB)+p.weight(podA, 0)), podB+" "+podB)
		expectText(t, linesOf(agent, client, "testing"), fmt.Sprintf("[[testing api %s:%s]]", podB, p.port))
	})
}

func TestBalanceTestsWithItsFirstConnection(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		_, client, _ := weighted(t, p.out(podB)+p.askForTest(podB)+equalWeights)
		web := p.web(client, p.base())
		var lookups atomic.Int64
		request := testkit.Must(http.NewRequest("POST", p.url, struct{ io.Reader }{strings.NewReader("order")}))
		trace := &httptrace.ClientTrace{DNSStart: func(httptrace.DNSStartInfo) { lookups.Add(1) }}
		body := testkit.Must(bodyOf(web.Do(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))))
		expectText(t, fmt.Sprint(podOf(body), " ", p.posts.Load(), lookups.Load(), p.opened.Load()), podB+" 1 1 1")
		expectText(t, podOf(p.get(web, "/")), podA)
		testkit.WaitFor(t, "the end of the test", func() bool { return p.closed.Load() == 1 })
	})
}

func TestBalanceMakesOneTestInItsFirstBurst(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, p.out(podB)+p.askForTest(podB)+equalWeights)
		web, answers, all := p.web(client, p.base()), make(chan string), ""
		for range 20 {
			go func() { answers <- podOf(p.get(web, "/")) }()
		}
		for range 20 {
			all += <-answers
		}
		expectText(t, fmt.Sprint(strings.Count(all, podB)), "1")
		testkit.ExpectResults(t, agent, client, strings.Repeat("success ", 19)+"success")
	})
}

func TestBalanceTestTakesAnotherAddressIfItsOwnRefusesOrHasLeft(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, tested := range []string{podRefusing, podB} {
			p := newPods(t, "http")
			p.resolveTo(podA, tested)
			agent, client, _ := weighted(t, p.weight(tested, 0)+equalWeights)
			web := p.web(client, p.base())
			p.get(web, "/")
			p.resolveTo(podA, podRefusing)
			agent.Set(testkit.Policy{Weights: p.askForTest(tested) + p.weight(podB, 1) + equalWeights})
			client.Flush()
			for range 12 {
				expectText(t, podOf(p.get(web, "/")), podA)
			}
			client.Flush()
			if p.opened.Load() != 2 || tested == podRefusing && !p.isReported(agent, podRefusing, "failure") {
				t.Error(p.opened.Load(), agent.Lines("chosen"))
			}
		}
	})
}
