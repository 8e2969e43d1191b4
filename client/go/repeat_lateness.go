package breakerd

// When a repeatable call is late, and whether second attempts for that pay off. All libraries have the same rule.

import (
	"slices"
	"sync"
	"time"
)

const (
	answersKept, answersPerUpdate = 100, 10
	latePercentile, lateFactor    = 90, 1.5
	lateMin                       = 10 * time.Millisecond

	// The credit is in fiftieths of a second attempt.
	latePrice, lateCreditMax    = 50, 250
	creditOfWin, creditOfAnswer = 150, 1
)

// lateness is the state of one service.
type lateness struct {
	mutex     sync.Mutex
	durations [answersKept]time.Duration
	answers   int64
	after     time.Duration
	credit    int
}

func (t *instanceTable) sharedLateness() *lateness {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.lateness == nil {
		t.lateness = &lateness{credit: lateCreditMax}
	}
	return t.lateness
}

// lateAfter is zero while no call is late.
func (l *lateness) lateAfter() time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.after
}

func (l *lateness) recordSuccess(took time.Duration) {
	l.earn(creditOfAnswer)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.durations[l.answers%answersKept] = took
	if l.answers++; l.answers%answersPerUpdate == 0 {
		copied := l.durations
		sorted := copied[:min(l.answers, answersKept)]
		slices.Sort(sorted)
		l.after = max(time.Duration(lateFactor*float64(sorted[(len(sorted)-1)*latePercentile/100])), lateMin)
	}
}

// spend takes the price of a second attempt, if the credit covers it.
func (l *lateness) spend() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.credit < latePrice {
		return false
	}
	l.credit -= latePrice
	return true
}

func (l *lateness) earn(credit int) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.credit = min(l.credit+credit, lateCreditMax)
}
