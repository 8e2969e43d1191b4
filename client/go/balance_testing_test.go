package breakerd_test

import (
	"fmt"
	"strings"
	"testing"

	"example.com/breakerd/internal/testkit"
)

func (p *pods) askForTest(host string) string {
	return fmt.Sprintf("test api %s:%s\n", host, p.port)
}

func TestBalanceTestsAddressOnceOnItsOwnConnection(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		agent, client, _ := weighted(t, p.weight(podB, 0)+equalWeights)
		web := p.web(client, p.base())
		usual := p.get(web, "/")
		agent.Set(testkit.Policy{Revision: 5, Weights: p.askForTest(podB) + p.askForTest("127.0.0.9") + equalWeights})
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
	})
}

func TestBalanceTestTakesAnotherAddressIfItsOwnRefusesOrHasLeft(t *testing.T) {
	for _, tested := range []string{podRefusing, podB} {
		p := newPods(t, "http")
		p.resolveTo(podA, tested)
		agent, client, _ := weighted(t, p.weight(tested, 0)+equalWeights)
		web := p.web(client, p.base())
		p.get(web, "/")
		p.resolveTo(podA, podRefusing)
		agent.Set(testkit.Policy{Revision: 5, Weights: p.askForTest(tested) + p.weight(podB, 1) + equalWeights})
		client.Flush()
		for range 12 {
			expectText(t, podOf(p.get(web, "/")), podA)
		}
		client.Flush()
		if p.opened.Load() != 2 || tested == podRefusing && !p.isReported(agent, podRefusing, "failure") {
			t.Error(p.opened.Load(), agent.Lines("chosen"))
		}
	}
}
