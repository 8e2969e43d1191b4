package breakerd_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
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
	virtual.Run(t, func(t *testing.T) {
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
	})
}

func TestBalanceLeavesAndReportsFrozenHandshake(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		p.resolveTo(podFrozen, podA)
		agent, client, _ := weighted(t, p.weight(podA, 1)+equalWeights)
		expectText(t, podOf(p.get(p.web(client, p.base()), "/")), podA)
		if testkit.ExpectResults(t, agent, client, "success"); !p.isReported(agent, podFrozen, "failure") {
			t.Error(agent.Lines("chosen"))
		}
	})
}

func TestBalanceOnlyGuardsThroughProxy(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "http")
		var asked atomic.Int64
		proxied := &http.Transport{DialContext: virtual.Dial, Proxy: func(*http.Request) (*url.URL, error) {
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
	})
}

func TestBalanceReportsEachNewAnswer(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "http")
		agent, client, api := weighted(t, equalWeights)
		web := p.web(client, &http.Transport{DialContext: virtual.Dial, DisableKeepAlives: true})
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
	})
}
