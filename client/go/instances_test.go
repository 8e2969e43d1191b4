package breakerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

func failAt(service *Service, instance string) {
	_, _ = Choose(context.Background(), service, []string{instance}, func(context.Context, string) (any, error) { return nil, io.EOF })
}

func TestFailingInstanceGetsOneTrialPerInterval(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		api := NewFake().Service("api")
		for range failingAfter {
			failAt(api, "a")
		}
		table, got := api.agent.instancesOf(api), ""
		due := table.byName["a"].nextTrial
		for _, at := range []time.Duration{due - 1, due, due, due + trialInterval} {
			c := choice{service: api, table: table, offered: []string{"a", "b"}, isOrdered: true}
			c.pick(filter{at: at})
			got += c.instance.name
		}
		if got != "baba" {
			t.Error(got)
		}
	})
}

func TestInstanceIsAvoidedWhenBackoffEnds(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		api := NewFake().Service("api")
		failAt(api, "a")
		Retries{Service: api}.Wait(1, io.EOF)
		failures := &api.agent.instancesOf(api).failures
		failures.noteRetry(context.Background())
		due := failures.due[0].at
		for step, at := range []time.Duration{due - 1, due, due + retryLateness} {
			if avoided := failures.toAvoid(context.Background(), at); len(avoided) != step%2 {
				t.Error(step, avoided)
			}
		}
	})
}

func TestInstancesAreBoundedAndForgotten(t *testing.T) {
	var table instanceTable
	for index := range instancesMax + 1 {
		table.instance(strconv.Itoa(index), 0)
	}
	table.instance("http://1", 0).inFlight++
	table.instance("2", time.Minute)
	before := len(table.byName) + len(table.byText)
	if table.forgetIdle(instanceIdleMax); before != 2*instancesMax || len(table.byName) != 2 {
		t.Error(before, len(table.byName))
	}
}

func TestShuffleIsRestored(t *testing.T) {
	var order shuffle
	for round := range 100 {
		for range round % 7 {
			order.next(6 + round%3)
		}
		if order.restore(); !slices.IsSorted(order.indexes) || len(slices.Compact(order.indexes)) != len(order.indexes) {
			t.Fatal(order.indexes)
		}
	}
}

func TestWeightsAreRenewedAndExpire(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, pay := unconnected()
		l.receive(fields{"heartbeat", "8"})
		began := now()
		for _, step := range []struct {
			second, offered int
			line            string
			hasCopy         bool
		}{
			{0, 3, "choosing\tpay\t3\n", false}, {1, 2, "", true}, {5, 1, "choosing\tpay\t2\n", true},
			{6, 3, "choosing\tpay\t3\n", true}, {56, 1, "choosing\tpay\t1\n", false},
		} {
			hasCopy := l.tallyOf(pay).requestWeights(began+time.Duration(step.second)*time.Second, step.offered)
			if batch, _ := l.nextBatch(); string(batch) != step.line || hasCopy != step.hasCopy {
				t.Errorf("%v: %q, %v", step, batch, hasCopy)
			}
			l.receive(fields{"weights", "pay"})
		}
	})
}

func TestLookupsAreSplitAndRepeatedLater(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, pay := unconnected()
		var addresses []string
		for index := range 65 {
			addresses = append(addresses, fmt.Sprintf("10.0.0.%d:80", 100+index))
		}
		lines := "lookup\tpay\tpay:80\t0\t" + strings.Join(addresses[:64], ",") + "\nlookup\tpay\tpay:80\t1\t10.0.0.164:80\n"
		for _, step := range []struct {
			second   time.Duration
			connects bool
			lines    string
		}{{0, false, ""}, {1, true, lines}, {5, false, ""}, {6, false, lines}, {7, true, lines}} {
			if step.connects {
				l.lose("restarted")
				l.receive(fields{"heartbeat", "8"})
			}
			l.instancesOf(pay).reportLookup("pay:80", addresses, step.second*time.Second)
			if got := string(l.instancesOf(pay).drain(nil)); got != step.lines {
				t.Errorf("after %d s: %q", step.second, got)
			}
		}
	})
}

func TestInstancesAreNamedAsTheTableSays(t *testing.T) {
	var table struct {
		Cases []struct{ Given, Name string }
		Lists []struct{ Given, Names []string }
	}
	text, err := os.ReadFile("../../tests/data/instance_names.json")
	if err = errors.Join(err, json.Unmarshal(text, &table)); err != nil || len(table.Cases) == 0 {
		t.Fatal(err)
	}
	for _, row := range table.Cases {
		if got := new(instanceTable).entry([]string{row.Given}, 0, 0).name; got != row.Name {
			t.Errorf("%q is named %q, want %q", row.Given, got, row.Name)
		}
	}
	for _, row := range table.Lists {
		var instances instanceTable
		for index, name := range row.Names {
			if got := instances.entry(row.Given, index, 0).name; got != name {
				t.Errorf("%q is named %q, want %q", row.Given[index], got, name)
			}
		}
	}
}
