package breakerd_test

import (
	"reflect"
	"strconv"
	"testing"

	"example.com/breakerd/internal/testkit"
)

func TestEachConnectionGetsTheFirstServedNamesOnce(t *testing.T) {
	agent, client := testkit.Connect(t, testkit.Policy{Revision: 5})
	var want [][]string
	for number := range 70 {
		name := "shop.S" + strconv.Itoa(number)
		for _, name := range []string{"", "a\nsync", name, name} {
			client.Serves(name)
		}
		want = append(want, []string{"serves", name})
	}
	testkit.WaitFor(t, "the names", func() bool { return reflect.DeepEqual(agent.Lines("serves"), want[:64]) })
	agent.Stop()
	agent.Start(t)
	want = append(want[:64], want[:64]...)
	testkit.WaitFor(t, "their repetition", func() bool { return reflect.DeepEqual(agent.Lines("serves"), want) })
}

func TestAnOlderAgentGetsNoServedNames(t *testing.T) {
	agent, client := testkit.Connect(t, testkit.Policy{Revision: 4})
	for _, name := range []string{"shop.Orders", "shop.Stock"} {
		client.Serves(name)
		testkit.WaitFor(t, "the agent", client.Flush)
	}
	if lines := agent.Lines("serves"); len(lines) > 0 {
		t.Error(lines)
	}
}
