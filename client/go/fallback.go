package breakerd

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"time"

	"example.com/breakerd/internal/cache"
)

// Fallback holds the settings that one call of [DoWithPolicy] needs to use the policy's fallback.
type Fallback[T any] struct {
	// Key identifies the result among the service's results of type T. It must contain all that the result depends on,
	// such as the operation and the user.
	Key string
	// Func provides the result if the policy has none. It is optional.
	Func func(error) (T, error)
	// Size returns the size of a result in bytes. The default adds up its strings, numbers, elements and fields.
	Size func(T) int
	// Clone copies a result into and out of the cache. The default is a deep copy, except that unexported fields, and
	// pointers to structs with unexported fields, are shared with the original.
	Clone func(T) T
}

// Answer is the result of [DoWithPolicy].
type Answer[T any] struct {
	Value  T
	Source Source
	// Age is zero unless the value is cached.
	Age time.Duration
}

// Source says where the value of an [Answer] comes from.
type Source string

// The sources of a value.
const (
	SourceFresh   Source = "fresh"    // The call itself.
	SourceCached  Source = "cached"   // An earlier call with the same key.
	SourceDefault Source = "default"  // The policy's value, decoded by encoding/json.
	SourceFunc    Source = "function" // The fallback's Func.
)

// DoWithPolicy is like [DoWithFallback], but first tries the fallback that the service's policy configures: the last
// successful result for the key, or a default value. If the policy has no answer, the fallback's Func runs. Without a
// Func, DoWithPolicy returns the call's own result and error.
//
// The policy's fallback also applies if call returns no error although a nested guard of the service has failed. Func
// does not run in that case.
//
// The cache answers only rejections and the service's failures. An error of your own evicts the key instead, unless it
// wraps such a failure, follows one that a nested guard has seen, or is a failure by [WithOutcome] or the policy's
// exceptions. Each of several joined errors must qualify.
func DoWithPolicy[T any](
	ctx context.Context, service *Service, fallback Fallback[T], call func(context.Context) (T, error),
) (Answer[T], error) {
	store := service.agent.fallbacks(service)
	setOnce(&store.hasKeys)
	if fallback.Func != nil {
		setOnce(&store.hasFunction)
	}
	var outcome ended
	began := now()
	inner := &innerCalls{service: service, related: Outcome{Result: Success}}
	defer func() {
		if outcome.Kind == "panic" {
			store.invalidate(fallback.cacheKey())
		}
	}()
	value, err := guard(ctx, service, nil, func(ctx context.Context) (T, error) {
		inner.attach(ctx)
		return call(ctx)
	}, &outcome)
	hasFailed, haveSucceeded, hasOutage := inner.verdict()
	rule := store.ruleFor(service)
	hidesFailure := err == nil && outcome.Result == Success && hasFailed
	mayBeDenied := outcome.isNegative() || inner.hasNegativeAnswer.Load() || hidesFailure && !hasOutage
	if err != nil {
		found := attributionOf(ctx, err, rule.listed, 0)
		mayBeDenied = mayBeDenied || found == denial || found == unattributed && !hasOutage
	}
	if err == nil && haveSucceeded && rule.strategy == cachedResponse {
		fallback.remember(service, store, rule, value, began)
	} else if mayBeDenied {
		store.invalidate(fallback.cacheKey())
	}
	if !hidesFailure && (err == nil || !needsFallback(ctx, err, outcome, began)) {
		return Answer[T]{Value: value, Source: SourceFresh}, err
	}
	if rule.hasValues() {
		answer, isFound := fallback.substitute(service, store, rule, mayBeDenied)
		if service.fellBack(err, byPolicy, isFound); isFound {
			if hidesFailure {
				discard(value)
			}
			return answer, nil
		}
	}
	if fallback.Func == nil || hidesFailure {
		return Answer[T]{Value: value, Source: SourceFresh}, err
	}
	value, err = fallBack(service, err, fallback.Func)
	return Answer[T]{Value: value, Source: SourceFunc}, err
}

// discard frees the connection of a body that its caller will not receive.
func discard(value any) {
	defer ignorePanic()
	if body, ok := value.(io.ReadCloser); ok {
		_ = body.Close()
	}
}

func (f Fallback[T]) remember(service *Service, store *fallbackStore, rule fallbackRule, value T, began time.Duration) {
	var entry *cacheEntry
	defer func() { store.replace(f.cacheKey(), entry, began) }()
	defer service.logFallbackPanic()
	bytes, err := f.measure(value, max(rule.bytesMax, cachedBytes))
	if err != nil {
		service.agent.warn("breakerd does not cache a result", "service", service.name, "reason", err)
	} else if keyBytes := int64(len(f.Key)); bytes <= rule.bytesMax-keyBytes {
		kept := f.clone(value)
		entry = &cacheEntry{f.cacheKey(), &kept, keyBytes + bytes, now()}
	}
}

func (f Fallback[T]) substitute(service *Service, store *fallbackStore, rule fallbackRule, mayBeDenied bool) (answer Answer[T], isFound bool) {
	defer service.logFallbackPanic()
	if rule.strategy == defaultValue {
		err := json.Unmarshal([]byte(rule.json), &answer.Value)
		if err != nil {
			service.agent.warn("breakerd cannot decode the policy's default value", "service", service.name, "reason", err)
		}
		answer.Source = SourceDefault
		return answer, err == nil
	}
	// A concurrent call may have stored a new result since the eviction.
	if entry := store.find(f.cacheKey(), now()); entry != nil && !mayBeDenied {
		return Answer[T]{f.clone(*entry.value.(*T)), SourceCached, now() - entry.stored}, true
	}
	return answer, false
}

func (f Fallback[T]) cacheKey() cacheKey {
	return cacheKey{reflect.TypeFor[T](), f.Key}
}

// measure also finds out whether the value can be cached.
func (f Fallback[T]) measure(value T, bytesMax int64) (int64, error) {
	size := cache.Sizer{BytesMax: bytesMax}
	if cache.IsOneShot(reflect.ValueOf(value)) {
		return 0, cache.ErrOneShot
	} else if f.Size == nil || f.Clone == nil {
		size.Add(reflect.ValueOf(value), 0)
	}
	if f.Size != nil {
		return int64(max(f.Size(value), 0)), size.Err
	}
	return size.Bytes, size.Err
}

func (f Fallback[T]) clone(value T) T {
	if f.Clone != nil {
		return f.Clone(value)
	}
	cache.Unshare(reflect.ValueOf(&value).Elem())
	return value
}

func (s *Service) logFallbackPanic() {
	if reason := recover(); reason != nil {
		s.agent.warn("breakerd skips the policy's fallback, because Size, Clone or a decoder panicked", "service", s.name, "panic", reason)
	}
}

func needsFallback(ctx context.Context, err error, outcome ended, began time.Duration) bool {
	// The call has given up on the service, but its caller still waits for a result.
	gaveUp := outcome.Result == Abandoned &&
		(ctx.Err() == nil && now()-began >= stallMin || context.Cause(ctx) == context.DeadlineExceeded)
	return errors.As(err, new(*RejectedError)) || isUnserved(outcome.Outcome, err) || gaveUp
}

func fallBack[T any](service *Service, cause error, fallback func(error) (T, error)) (T, error) {
	result, err := fallback(cause)
	service.fellBack(cause, byFunction, err == nil)
	return result, err
}

// fallbackKind says who provides a fallback.
type fallbackKind int

const (
	byFunction fallbackKind = iota
	byPolicy
)

func (s *Service) fellBack(cause error, kind fallbackKind, answered bool) {
	if rejected, _ := errors.AsType[*RejectedError](cause); rejected == nil || rejected.Code != "drill" {
		s.agent.fellBack(s.name, kind, answered)
	}
}
