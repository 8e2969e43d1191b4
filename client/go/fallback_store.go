package breakerd

import (
	"container/list"
	"hash/maphash"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

const (
	cachedResponse, defaultValue = "cached_response", "default_value"
	cachedEntries, cachedBytes   = 1_000, 16 << 20 // The agent's default limits.
	invalidationsMax             = 1_024
)

var keySeed = maphash.MakeSeed()

// fallbackRule is a policy's fallback.
type fallbackRule struct {
	strategy             string
	ageMax               time.Duration
	entriesMax, bytesMax int64 // Zero unless the strategy caches.
	json                 string
	listed               []string // The names in the policy's exceptions, and after a "!" those in its ignore.
}

func (r fallbackRule) hasValues() bool {
	return r.strategy == cachedResponse || r.strategy == defaultValue
}

// fallbackStore has one service's rule and cached results. Both outlive the connection to the agent.
type fallbackStore struct {
	hasKeys, hasFunction atomic.Bool // What the application's calls offer.

	mutex     sync.Mutex
	rule      fallbackRule
	hasWarned bool
	entries   map[cacheKey]*list.Element
	recency   list.List // Of *cacheEntry, the most recently used first.
	bytes     int64

	invalidated map[hashedKey]time.Duration
	forgotten   time.Duration // Stands in for the times that have been dropped.
}

type cacheKey struct {
	result reflect.Type
	key    string
}

// hashedKey has a fixed size.
type hashedKey struct {
	result reflect.Type
	hash   uint64
}

func (k cacheKey) hashed() hashedKey {
	return hashedKey{k.result, maphash.String(keySeed, k.key)}
}

type cacheEntry struct {
	key    cacheKey
	value  any // A pointer to the key's type.
	bytes  int64
	stored time.Duration
}

func (s *fallbackStore) follow(rule fallbackRule) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.rule, s.hasWarned = rule, s.hasWarned && rule.strategy == s.rule.strategy
	s.evict()
}

// ruleFor returns the rule, and logs once if the calls cannot follow it.
func (s *fallbackStore) ruleFor(service *Service) fallbackRule {
	s.mutex.Lock()
	rule := s.rule
	isDue := !s.hasWarned && rule.strategy != "" && rule.strategy != "off" && !s.canFollow(rule)
	s.hasWarned = s.hasWarned || isDue
	s.mutex.Unlock()
	if isDue {
		service.agent.log().Warn("breakerd cannot follow the policy's fallback", "service", service.name, "strategy", rule.strategy)
	}
	return rule
}

func (s *fallbackStore) isUsed() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.canFollow(s.rule)
}

func (s *fallbackStore) canFollow(rule fallbackRule) bool {
	return rule.hasValues() && s.hasKeys.Load() || rule.strategy == "degraded_function" && s.hasFunction.Load()
}

// replace only removes the key's result if the entry is nil. It does nothing if the key was invalidated since the call began.
func (s *fallbackStore) replace(key cacheKey, entry *cacheEntry, began time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if began < max(s.invalidated[key.hashed()], s.forgotten) {
		return
	}
	if s.remove(s.entries[key]); entry == nil {
		return
	}
	if s.entries == nil {
		s.entries = map[cacheKey]*list.Element{}
	}
	s.entries[key] = s.recency.PushFront(entry)
	s.bytes += entry.bytes
	s.evict()
}

// invalidate removes the key's result, and keeps the calls in flight from restoring it.
func (s *fallbackStore) invalidate(key cacheKey) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.remove(s.entries[key])
	if s.invalidated == nil {
		s.invalidated = map[hashedKey]time.Duration{}
	}
	s.invalidated[key.hashed()] = now()
	if len(s.invalidated) > invalidationsMax {
		s.invalidated, s.forgotten = nil, now()
	}
}

// find returns nil unless the key has a recent result.
func (s *fallbackStore) find(key cacheKey, now time.Duration) *cacheEntry {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	element := s.entries[key]
	if element == nil || now-element.Value.(*cacheEntry).stored > s.rule.ageMax {
		s.remove(element)
		return nil
	}
	s.recency.MoveToFront(element)
	return element.Value.(*cacheEntry)
}

func (s *fallbackStore) evict() {
	for len(s.entries) > 0 && (int64(len(s.entries)) > s.rule.entriesMax || s.bytes > s.rule.bytesMax) {
		s.remove(s.recency.Back())
	}
}

func (s *fallbackStore) remove(element *list.Element) {
	if element != nil {
		entry := s.recency.Remove(element).(*cacheEntry)
		delete(s.entries, entry.key)
		s.bytes -= entry.bytes
	}
}

// setOnce avoids the write, for which all callers would contend.
func setOnce(flag *atomic.Bool) {
	if !flag.Load() {
		flag.Store(true)
	}
}
