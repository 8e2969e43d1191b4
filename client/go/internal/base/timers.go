package base

import "time"

// SetTimer restarts or stops a timer, which may be nil.
func SetTimer(timer *time.Timer, runs bool, wait time.Duration) {
	if timer != nil && runs {
		timer.Reset(wait)
	} else if timer != nil {
		timer.Stop()
	}
}
