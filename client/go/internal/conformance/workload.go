package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"example.com/breakerd"
)

const pause = 5 * time.Millisecond

var errQuery = act("fail")

// workload runs the steps that tests/system/conformance/workload.rs describes.
type workload struct {
	client *breakerd.Client
	gate   chan struct{}
	cancel context.CancelFunc

	mutex                     sync.Mutex
	sent, running, held, peak int
	results                   []string
}

func startWorkload(client *breakerd.Client, callers int, isCancellable bool, steps []string) *workload {
	w, ctx := &workload{client: client, gate: make(chan struct{})}, context.Background()
	if isCancellable {
		ctx, w.cancel = context.WithCancel(ctx)
	}
	for range callers {
		go func() {
			result := resultOf(w.run(ctx, steps, "hold"))
			w.mutex.Lock()
			defer w.mutex.Unlock()
			w.results = append(w.results, result)
		}()
	}
	return w
}

func (w *workload) progress() string {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return fmt.Sprintf("%d %d %d %s", w.sent, w.held, w.peak, strings.Join(w.results, " "))
}

func (w *workload) run(ctx context.Context, steps []string, action string) error {
	if len(steps) == 0 {
		return w.query(ctx, action)
	}
	step, rest := strings.Split(steps[0], ":"), steps[1:]
	number, _ := strconv.Atoi(step[len(step)-1])
	service := func() *breakerd.Service {
		return w.client.Service(step[1]).WithWait(time.Duration(number) * time.Millisecond)
	}
	switch step[0] {
	case "guard":
		_, err := breakerd.Do(ctx, service(), func(ctx context.Context) (any, error) { return nil, w.run(ctx, rest, action) })
		return err
	case "retry":
		retries := breakerd.Retries{Service: service(), FirstWait: pause}
		err := w.run(ctx, rest, "fail")
		if !retries.Allows(ctx, err) {
			return err
		}
		time.Sleep(retries.Wait(1, err))
		return w.run(ctx, rest, action)
	case "repeat", "linger":
		if err := w.run(ctx, rest, step[1]); err != nil && !errors.Is(err, errQuery) {
			return err
		}
		time.Sleep(pause)
		if step[0] == "linger" {
			return w.query(ctx, action)
		}
		return w.run(ctx, rest, action)
	case "parallel":
		results := make(chan error)
		for range number {
			go func() { results <- w.run(ctx, rest, action) }()
		}
		var err error
		for range number {
			err = errors.Join(err, <-results)
		}
		return err
	default:
		panic(steps[0])
	}
}

func (w *workload) query(ctx context.Context, action string) error {
	w.count(action, 1)
	defer w.count(action, -1)
	if action == "hold" {
		select {
		case <-w.gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	time.Sleep(pause)
	if action == "fail" {
		return errQuery
	}
	return nil
}

func (w *workload) count(action string, change int) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.sent += max(change, 0)
	w.running += change
	w.peak = max(w.peak, w.running)
	if action == "hold" {
		w.held += change
	}
}

func resultOf(err error) string {
	var rejected *breakerd.RejectedError
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.As(err, &rejected):
		return rejected.Code
	case errors.Is(err, errQuery):
		return "failed"
	default:
		return fmt.Sprintf("%T", err)
	}
}
