package breakerd_test

import (
	"context"
	"strings"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestUntimedPermitsCountOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const calls = 500
		for name, use := range map[string]func(*breakerd.Service, *breakerd.Permit){
			"plain":    func(*breakerd.Service, *breakerd.Permit) {},
			"reported": func(_ *breakerd.Service, p *breakerd.Permit) { p.ReportError(nil) },
			"stream":   func(_ *breakerd.Service, p *breakerd.Permit) { p.Responded() },
			"nested":   func(s *breakerd.Service, p *breakerd.Permit) { testkit.Must(s.Acquire(p.Context())).ReportError(nil) },
		} {
			agent, client := testkit.Connect(t, testkit.Policy{TimesSample: true})
			service := client.Service("pay")
			testkit.Must(service.Acquire(context.Background())).ReportError(nil)
			open := testkit.Must(service.Acquire(context.Background()))
			for range calls {
				permit := testkit.Must(service.Acquire(context.Background()))
				use(service, permit)
				permit.Report(breakerd.Outcome{Result: breakerd.Success})
			}
			if !client.Flush() || agent.InFlight() != 1 {
				t.Error(name, agent.InFlight())
			}
			open.ReportError(nil)
			testkit.ExpectResults(t, agent, client, "success"+strings.Repeat(" success", calls+1))
		}
	})
}
