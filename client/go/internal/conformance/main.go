// The Go client in the conformance suite. tests/system/conformance/application.rs describes the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"example.com/breakerd"
)

type application struct {
	client   *breakerd.Client
	fake     *breakerd.Fake
	released chan struct{}
	held     sync.WaitGroup
	services sync.Map
	events   eventLog
	unlisten func()
	queued   *eventLog
	workload *workload
}

func main() {
	a := &application{client: breakerd.New(options()), fake: breakerd.NewFake(), released: make(chan struct{}), queued: &eventLog{}}
	defer a.client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(a.run(strings.Split(lines.Text(), " ")))
	}
}

func (a *application) run(words []string) (answer any) {
	answer = "ok"
	number, _ := strconv.Atoi(words[len(words)-1])
	switch words[0] {
	case "call":
		for range number {
			answer = describe("ok", a.call(context.Background(), strings.Split(words[1], ","), words[2], true))
		}
	case "choose":
		answer = a.choose(words[1], strings.Split(words[2], ","), strings.Split(words[3], ","), words[4], number)
	case "burst":
		answer = a.start(a.service(words[1]), load{requests: number, calls: 1})
	case "requests":
		answer = a.start(a.service(words[1]), parseLoad(words[2:]))
	case "queue":
		calls, _ := strconv.Atoi(words[2])
		a.queue(a.service(words[1]).WithWait(time.Duration(number)*time.Millisecond), calls, words[3])
	case "queued":
		answer = a.queued.peek()
	case "release":
		close(a.released)
		a.held.Wait()
		a.released = make(chan struct{})
	case "get":
		answer = describe(a.get(context.Background(), words[1]))
	case "transaction":
		answer = a.transaction(a.service(words[1]), number)
	case "drain":
		answer = a.drain(words[1], words[2])
	case "fan-out":
		if words[2] == "guarded" {
			return a.guard(words[1], a.fanOut)
		}
		answer = describe(a.fanOut(context.Background(), words[1]))
	case "detached":
		answer = a.guard(words[1], a.detached)
	case "hold":
		go a.hold(words[1], words[2])
	case "impatient":
		go a.impatient(words[1], time.Duration(number)*time.Millisecond)
	case "fallback":
		answer = a.fallback(words[1], words[2], words[3], words[4], words[5])
	case "retry":
		answer = a.retry(words[1], number)
	case "state":
		answer = a.service(words[1]).State(context.Background())
	case "listen":
		a.unlisten = a.client.Listen(a.record)
	case "unlisten":
		a.unlisten()
	case "events":
		answer = a.events.take()
	case "work":
		callers, _ := strconv.Atoi(words[1])
		a.workload = startWorkload(a.client, callers, words[2] == "cancellable", words[3:])
	case "progress":
		answer = a.workload.progress()
	case "proceed":
		close(a.workload.gate)
	case "cancel":
		a.workload.cancel()
	case "close-client":
		a.client.Close()
	case "flush":
		answer = a.client.Flush()
	case "fake":
		a.client = a.fake.Client
	case "open":
		a.fake.OpenBreaker(words[1])
	case "close":
		a.fake.CloseBreaker(words[1])
	case "open-after":
		a.fake.OpenAfter(words[1], number)
	case "inspect":
		var results []string
		for _, outcome := range a.fake.Outcomes(words[1]) {
			results = append(results, string(outcome.Result))
		}
		answer = fmt.Sprint(strings.Join(results, ","), " ", a.fake.Rejections(words[1]))
	}
	return answer
}

// service keeps its results, as an application does.
func (a *application) service(name string) *breakerd.Service {
	service, _ := a.services.LoadOrStore(name, a.client.Service(name))
	return service.(*breakerd.Service)
}

func (a *application) call(ctx context.Context, names []string, action string, isOutermost bool) error {
	_, err := breakerd.Do(ctx, a.service(names[0]), func(ctx context.Context) (_ any, err error) {
		if len(names) > 1 {
			if err = a.call(ctx, names[1:], action, false); err == nil && action == "twice" {
				err = a.call(ctx, names[1:], action, false)
			}
			if err == nil && action == "spoil" && isOutermost {
				err = errors.New("invalid answer")
			}
		} else {
			err = act(action)
		}
		if err != nil {
			return nil, fmt.Errorf("the lookup failed: %w", err)
		}
		return nil, nil
	})
	return err
}

type unpaidError struct{}

func (unpaidError) Error() string   { return "payment required" }
func (unpaidError) StatusCode() int { return 402 }

type deniedError struct{}

func (deniedError) Error() string { return "no access" }

type appError struct{ error }

func (e appError) Unwrap() error { return e.error }

func act(action string) error {
	switch action {
	case "fail":
		return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	case "timeout":
		return os.ErrDeadlineExceeded
	case "ignored":
		return breakerd.WithOutcome(errors.New("not found"), breakerd.Outcome{Result: breakerd.Ignored})
	case "unpaid":
		return unpaidError{}
	case "busy":
		return breakerd.WithOutcome(errors.New("busy"), breakerd.OutcomeOfStatus(503, nil))
	case "denied":
		return appError{deniedError{}}
	case "forbidden":
		return &os.PathError{Op: "open", Path: "document", Err: os.ErrPermission}
	case "cancelled":
		return context.Canceled
	case "slow":
		time.Sleep(200 * time.Millisecond)
	}
	return nil
}

func (a *application) queue(service *breakerd.Service, calls int, label string) {
	for range calls {
		go func() {
			record := func(context.Context) (any, error) { a.queued.add(label); return nil, nil }
			var rejected *breakerd.RejectedError
			if _, err := breakerd.Do(context.Background(), service, record); errors.As(err, &rejected) {
				a.queued.add(rejected.Code)
			}
		}()
		time.Sleep(20 * time.Millisecond)
	}
}

func describe(result string, err error) string {
	var rejected *breakerd.RejectedError
	switch {
	case errors.As(err, &rejected):
		return fmt.Sprint("rejected ", rejected.RetryAfter.Milliseconds(), " ", rejected)
	case err != nil:
		return "failed"
	default:
		return result
	}
}
