package main

import (
	"context"
	"strconv"
	"time"

	"example.com/breakerd"
)

// load describes calls that stay in flight.
type load struct {
	requests, calls int
	gap             time.Duration
	took            time.Duration // Zero if the calls last until their release.
	isScoped        bool
}

func parseLoad(words []string) load {
	requests, _ := strconv.Atoi(words[0])
	calls, _ := strconv.Atoi(words[1])
	ms, _ := strconv.Atoi(words[2])
	return load{requests, calls, 20 * time.Millisecond, time.Duration(ms) * time.Millisecond, words[3] == "scoped"}
}

// start returns how many calls were allowed.
func (a *application) start(service *breakerd.Service, l load) (started int) {
	decisions := make(chan int, l.requests*l.calls)
	work := func(context.Context) (any, error) {
		if decisions <- 1; l.took == 0 {
			<-a.released
		}
		time.Sleep(l.took)
		return nil, nil
	}
	a.held.Add(cap(decisions))
	for range l.requests {
		ctx := context.Background()
		if l.isScoped {
			ctx = breakerd.WithRequest(ctx)
		}
		for range l.calls {
			go func() {
				defer a.held.Done()
				if _, err := breakerd.Do(ctx, service, work); err != nil {
					decisions <- 0
				}
			}()
		}
		time.Sleep(l.gap)
	}
	for range cap(decisions) {
		started += <-decisions
	}
	return started
}
