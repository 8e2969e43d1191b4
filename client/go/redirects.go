package breakerd

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// redirectWait is how long a call stays open after the end of a redirect's body. An http.Client follows it at once.
const redirectWait = 50 * time.Millisecond

// redirects holds the calls whose response is a redirect, because a transport cannot see whether its caller will follow
// it. If so, the next request continues the call. Otherwise the call is a success.
type redirects struct {
	count atomic.Int64 // Saves the mutex for other calls.
	mutex sync.Mutex
	held  []*redirect
}

type redirect struct {
	response     *http.Response
	permit       *permitState
	call         ended
	isRecovering bool
	timer        *time.Timer
	resolved     chan struct{}
}

func isRedirect(response *http.Response) bool {
	return slices.Contains([]int{301, 302, 303, 307, 308}, response.StatusCode) && response.Header.Get("Location") != ""
}

func (r *redirects) openRedirects() *redirects { return r }

func (r *redirects) hold(response *http.Response, permit *permitState, call ended) {
	permit.setWaiting(false)
	permit.mutex.Lock()
	permit.provisional = nil
	one := &redirect{response, permit, call, permit.grant.isRecovering(), nil, make(chan struct{})}
	permit.mutex.Unlock()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	one.timer = time.AfterFunc(redirectWait, func() { r.settle(func(each *redirect) bool { return each == one }) })
	r.held = append(r.held, one)
	r.count.Add(1)
}

// resume returns the permit of the call that has led to this response, if that was a call to the same service.
func (r *redirects) resume(response *http.Response, service string) (permit *permitState) {
	if response == nil {
		return nil
	}
	for _, one := range r.take(func(each *redirect) bool { return each.response == response }) {
		if one.isFor(service) {
			permit = one.permit
			permit.setWaiting(true)
		} else {
			one.permit.end(one.call)
		}
		close(one.resolved)
	}
	return permit
}

// settleBefore precedes a new call, so that an earlier one holds no slot and outcomes keep their order. It waits for the
// call of a recovering service instead, which must not pass as a success if a concurrent caller is about to follow it.
func (r *redirects) settleBefore(ctx context.Context, service string) {
	if r.count.Load() == 0 {
		return
	}
	var probes []chan struct{}
	r.settle(func(each *redirect) bool {
		if each.isFor(service) && each.isRecovering {
			probes = append(probes, each.resolved)
		}
		return each.isFor(service) && !each.isRecovering
	})
	for _, resolved := range probes {
		select {
		case <-resolved:
		case <-ctx.Done():
		}
	}
}

// isFor allows for a permit that has taken the name of an instance from the guard around it.
func (r *redirect) isFor(service string) bool {
	return r.permit.service.name == service || r.permit.borrows && isBelow(r.permit.service.name, service)
}

func everyRedirect(*redirect) bool { return true }

// settle reports the selected calls as successes.
func (r *redirects) settle(selects func(*redirect) bool) {
	for _, one := range r.take(selects) {
		one.permit.end(one.call)
		close(one.resolved)
	}
}

func (r *redirects) take(selects func(*redirect) bool) (taken []*redirect) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.held = slices.DeleteFunc(r.held, func(each *redirect) bool {
		isSelected := selects(each)
		if isSelected {
			each.timer.Stop()
			taken = append(taken, each)
		}
		return isSelected
	})
	r.count.Store(int64(len(r.held)))
	return taken
}
