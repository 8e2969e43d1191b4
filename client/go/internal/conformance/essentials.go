package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"example.com/breakerd"
)

func options() (options breakerd.Options) {
	options.Deadline, _ = time.ParseDuration(os.Getenv("CONFORMANCE_DEADLINE_MS") + "ms")
	if wait, err := time.ParseDuration(os.Getenv("CONFORMANCE_LOCAL_WAIT_MS") + "ms"); err == nil {
		options.LocalBreaker = &breakerd.LocalBreaker{Wait: wait}
	}
	return options
}

func (a *application) fallback(name, key, steps, value, own string) string {
	fallback := breakerd.Fallback[string]{Key: key}
	if own == "own" {
		fallback.Func = func(error) (string, error) { return "own", nil }
	}
	answer, err := breakerd.DoWithPolicy(context.Background(), a.service(name), fallback,
		func(ctx context.Context) (string, error) {
			for step := range strings.SplitSeq(steps, ",") {
				if inner, action, ok := strings.Cut(step, ":"); ok {
					_, _ = breakerd.Do(ctx, a.service(inner), func(context.Context) (any, error) { return nil, act(action) })
				} else if err := act(step); err != nil {
					return value, err
				}
			}
			return value, nil
		})
	switch answer.Source {
	case breakerd.SourceFunc:
		return answer.Value
	case breakerd.SourceCached:
		return fmt.Sprintf("cached %s %d", answer.Value, answer.Age.Milliseconds())
	default:
		return describe(fmt.Sprintf("%s %s", answer.Source, answer.Value), err)
	}
}

// retry has its own loop, because this module has no dependencies. The module drivers tests a real retry library.
func (a *application) retry(url string, attempts int) string {
	retries := breakerd.Retries{Service: a.service(strings.Split(url, "/")[2]), FirstWait: time.Millisecond, LongestWait: 3 * time.Second}
	for attempt := 1; ; attempt++ {
		response, err := a.send(context.Background(), url, "*/*")
		answer := describe("", err)
		if err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			_ = response.Body.Close()
			answer = strconv.Itoa(response.StatusCode)
			err = breakerd.WithOutcome(errors.New(answer), breakerd.OutcomeOfStatus(response.StatusCode, response.Header))
		}
		if attempt == attempts || !retries.Allows(context.Background(), err) {
			return answer
		}
		time.Sleep(retries.Wait(1, err))
	}
}

type eventLog struct {
	mutex   sync.Mutex
	entries []string
}

func (a *application) record(ctx context.Context, event breakerd.Event) {
	entry := fmt.Sprintf("%s:%s>%s", event.Service, event.From, event.To)
	if event.Rejection != nil {
		entry = event.Service + ":rejected"
	}
	a.events.add(entry)
	panic(a.service(event.Service).State(ctx))
}

func (l *eventLog) add(entry string) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.entries = append(l.entries, entry)
}

func (l *eventLog) peek() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return cmp.Or(strings.Join(l.entries, " "), "-")
}

func (l *eventLog) take() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	entries := l.entries
	l.entries = nil
	return cmp.Or(strings.Join(entries, " "), "none")
}
