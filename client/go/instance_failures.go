package breakerd

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"
)

const (
	retryMemory      = 30 * time.Second
	failedCallersMax = 4096
	dueRetriesMax    = 64
	retryLateness    = 100 * time.Millisecond // How long after its backoff a retry is expected.
	fewInstances     = 4                      // Failures of more are an outage of the service.
)

// recentFailures lets retries avoid the instances that have failed, and keeps a few of those from opening the local
// breaker. The table's mutex guards it.
type recentFailures struct {
	latest    failure
	isRetried bool // Whether a choice has followed the latest.
	byCaller  map[any]failure
	due       []failure // With the times at which their backoffs end.

	unanswered []string // The instances that have failed since the service's last answer.
	confined   int      // The next failures of the service that are only those of an instance.
}

type failure struct {
	instance *instance
	at       time.Duration
}

func (f failure) isWithin(limit, at time.Duration) bool {
	return f.instance != nil && at-f.at < limit
}

// callerOf identifies a context, also through the values that an attempt adds to a cancellable one. It may return nil.
func callerOf(ctx context.Context) any {
	if done := ctx.Done(); done != nil {
		return done
	} else if reflect.TypeOf(ctx).Kind() == reflect.Pointer {
		return ctx
	}
	return nil
}

func (r *recentFailures) add(c *choice, at time.Duration) {
	if len(r.unanswered) <= fewInstances && !slices.Contains(r.unanswered, c.instance.name) {
		r.unanswered = append(r.unanswered, c.instance.name)
	}
	if c.weights == withoutAgent && len(r.unanswered) <= min(fewInstances, len(c.offered)-1) {
		r.confined++
	} else {
		r.confined = 0
	}
	r.latest, r.isRetried = failure{c.instance, at}, false
	if r.byCaller == nil || len(r.byCaller) >= failedCallersMax {
		r.byCaller = map[any]failure{}
	}
	r.byCaller[callerOf(c.caller)] = r.latest
}

func (r *recentFailures) noteAnswer() {
	r.unanswered = r.unanswered[:0]
}

// toAvoid returns the instances whose calls a choice may be repeating, the likeliest first.
func (r *recentFailures) toAvoid(caller context.Context, at time.Duration) (instances []*instance) {
	if !r.latest.isWithin(retryMemory, at) {
		return nil
	}
	if own := r.byCaller[callerOf(caller)]; own.isWithin(retryMemory, at) {
		instances = append(instances, own.instance)
	}
	r.due = slices.DeleteFunc(r.due, func(retry failure) bool { return !retry.isWithin(retryLateness, at) })
	for _, retry := range r.due {
		if retry.at <= at && !slices.Contains(instances, retry.instance) {
			instances = append(instances, retry.instance)
		}
	}
	if !r.isRetried {
		instances = append(instances, r.latest.instance)
	}
	return instances
}

// noteRetry follows the start of each call.
func (r *recentFailures) noteRetry(caller context.Context) {
	if r.isRetried = true; len(r.byCaller) > 0 {
		delete(r.byCaller, callerOf(caller))
	}
}

func (r *recentFailures) forgetOld(at time.Duration) {
	maps.DeleteFunc(r.byCaller, func(_ any, f failure) bool { return !f.isWithin(retryMemory, at) })
}

// expectRetry avoids the instance that has just failed when a backoff ends, because the retry may have another context.
func (t *instanceTable) expectRetry(backoff time.Duration) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if r := &t.failures; r.latest.isWithin(time.Second, now()) && backoff < retryMemory {
		r.due = append(r.due[max(len(r.due)+1-dueRetriesMax, 0):], failure{r.latest.instance, now() + backoff})
	}
}

// takeConfined returns whether a failure of the service was just reported for an instance that has an alternative.
func (t *instanceTable) takeConfined() bool {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	r := &t.failures
	if r.confined == 0 || !r.latest.isWithin(time.Second, now()) {
		r.confined = 0
		return false
	}
	r.confined--
	return true
}
