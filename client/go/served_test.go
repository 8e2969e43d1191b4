package breakerd_test

import (
	"reflect"
	"strconv"
	"testing"

	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestEachConnectionGetsTheFirstServedNamesOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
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
	})
}
