package repeat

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
	LatePrice, lateCreditMax    = 50, 250
	CreditOfWin, creditOfAnswer = 150, 1
)

// Lateness is the state of one service.
type Lateness struct {
	mutex     sync.Mutex
	durations [answersKept]time.Duration
	answers   int64
	after     time.Duration
	credit    int
}

// NewLateness starts with the full credit.
func NewLateness() *Lateness {
	return &Lateness{credit: lateCreditMax}
}

// LateAfter is zero while no call is late.
func (l *Lateness) LateAfter() time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.after
}

func (l *Lateness) RecordSuccess(took time.Duration) {
	l.Earn(creditOfAnswer)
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

// Spend takes the price of a second attempt, if the credit covers it.
func (l *Lateness) Spend() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.credit < LatePrice {
		return false
	}
	l.credit -= LatePrice
	return true
}

func (l *Lateness) Earn(credit int) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.credit = min(l.credit+credit, lateCreditMax)
}
