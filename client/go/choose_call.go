package breakerd

// A chosen call, from its pick to its report.

// withdraw takes back the pick of a call that has not started.
func (c *choice) withdraw() {
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	c.withdrawLocked()
}

func (c *choice) withdrawLocked() {
	if c.isInFlight && c.isTrial {
		c.instance.nextTrial = 0
	}
	if c.isInFlight && c.isTest {
		c.instance.testedAt = 0
	}
	c.leave()
}

// start follows the permit. If the weights have changed while the call waited for it, it picks again.
func (c *choice) start() {
	t := c.table
	t.update(func() {
		at := now()
		if c.weights != t.currentWeights() && !c.isGuarded {
			c.pickLocked(filter{at: at, hasServicePermit: true})
		}
		if c.began = at; c.isTest {
			t.beginTest(c.instance, at)
		}
		t.failures.noteRetry(c.caller)
		t.watch(c)
	})
}

// leave ends the call's time in flight. It needs the table's mutex.
func (c *choice) leave() {
	if !c.isInFlight {
		return
	}
	c.isInFlight = false
	if c.instance.inFlight--; c.began != 0 {
		c.took = max(now()-c.began, 1)
		c.table.unwatch(c)
	}
}

// awaitsAnswer is false for an open stream.
func (c *choice) awaitsAnswer() bool {
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	return c.isInFlight
}

// rest marks an open stream, which is neither in flight nor overdue. One that may be quiet has no latency.
// The receiver may be nil, as for the methods below.
func (c *choice) rest(mayBeQuiet bool) {
	if c == nil {
		return
	}
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	if c.leave(); mayBeQuiet {
		c.took = 0
	}
}

// end reports the call. Only the first report counts.
func (c *choice) end(call ended) {
	if c != nil {
		c.table.update(func() {
			if !c.hasEnded {
				c.hasEnded = true
				c.record(call)
			}
		})
	}
}

// lose ends an attempt that is no longer needed. If a later one has overtaken it, that counts against its instance.
func (c *choice) lose(isOvertaken bool) {
	if c == nil {
		return
	}
	t := c.table
	t.update(func() {
		if c.hasEnded {
			return
		}
		c.hasEnded = true
		if c.leave(); isOvertaken {
			c.instance.noteFailure()
			t.markOverdue(c)
		}
		if c.isOverdue {
			t.report(c.instance, ended{Outcome: notSent.Outcome, took: c.took}, true)
		}
	})
}

// failInside reports the failure of an inner guard. Each one counts, as it does for the service.
func (c *choice) failInside(call ended) {
	if c != nil {
		c.table.update(func() { c.record(call) })
	}
}

func (c *choice) record(call ended) {
	if c.leave(); call.Result == Cancelled || call.Result == Abandoned {
		return
	}
	t, i := c.table, c.instance
	if call.isFailure() {
		i.noteFailure()
		t.failures.add(c, now())
	} else {
		i.failures = 0
		t.failures.noteAnswer()
	}
	call.took = c.took
	t.report(i, call, c.isOverdue)
	c.took, c.isOverdue = 0, false
}
