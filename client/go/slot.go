package breakerd

// A guard with inner calls keeps its slot of max_concurrent until it ends, as "Nested guards" in
// agent/docs/internals/lines.md specifies.

// slot is a guard's place under max_concurrent, which it lends to one worker at a time. The library tracks the loan
// itself, because the agent does not see an honoured call. The pool's mutex guards isLent and hasEnded.
type slot struct {
	tally            *tally
	parent           *slot  // The slot that the guard has borrowed, or nil.
	ticket           string // Empty unless the agent holds this slot or its parent.
	isHeldByAgent    bool
	isLent, hasEnded bool
}

// keepSlot precedes an inner call. The caller holds the mutex.
func (p *permitState) keepSlot() {
	g := p.grant
	t := g.tally()
	if p.slot != nil || t == nil || g.service != p.service.name {
		return
	}
	needsHold := false
	t.use.pool.change(func() {
		w := &g.worker
		switch {
		case g.state.Load() >= grantReturned || !g.terms.isPermit && t.use.maxConcurrent == 0 && w.slot == nil:
		case w.slot != nil && w.slot.hasEnded && w.slot.tally == t:
			p.slot, w.slot.hasEnded = w.slot, false
		default:
			p.slot = &slot{tally: t, parent: w.slot, ticket: w.slotTicket()}
			needsHold = g.terms.isPermit && g.terms.ticket != p.slot.ticket && t.link.isConnected.Load()
			if needsHold {
				p.slot.ticket, p.slot.isHeldByAgent = g.terms.ticket, true
			}
			p.slot.count(1)
			w.occupy(p.slot)
		}
	})
	if needsHold {
		p.slot.send("hold", &t.link.unsentHolds)
	}
}

// findLenders collects the slots of the related guards around the call.
func (p *permitState) findLenders(mayWait bool) {
	for outer := p.outer; outer != nil; outer = outer.outer {
		outer.mutex.Lock()
		s := outer.slot
		outer.mutex.Unlock()
		if s == nil {
			continue
		}
		// The slot is not lent to a call of a parent's name, which would therefore wait for its own outer guard.
		if mayWait && isBelow(s.tally.name, p.service.name) {
			s.tally.use.pool.change(func() {
				if s.isScarce() {
					p.service = outer.service
				}
			})
		}
		if isBelow(p.service.name, s.tally.name) {
			p.own.worker.lenders = append(p.own.worker.lenders, s)
		}
	}
}

// end follows the end of the guard. The receiver may be nil, as for takeBack.
func (s *slot) end() {
	s.releaseAfter(func() { s.hasEnded = true })
}

// takeBack follows the borrower's report, so that the next borrower's question does too.
func (s *slot) takeBack() {
	s.releaseAfter(func() { s.isLent = false })
}

// releaseAfter frees the slot if the change leaves it with neither a guard nor a borrower.
func (s *slot) releaseAfter(change func()) {
	if s == nil {
		return
	}
	isFree := false
	s.tally.use.pool.change(func() {
		change()
		if isFree = s.hasEnded && !s.isLent; isFree {
			s.count(-1)
		}
	})
	if !isFree {
		return
	}
	if l := s.tally.link; s.isHeldByAgent {
		s.send("release", &l.unsent)
		signal(l.urgent)
	}
	s.parent.takeBack()
}

func (s *slot) send(verb string, lines *[]byte) {
	l := s.tally.link
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isConnected.Load() {
		*lines = append(*lines, verb+"\t"+s.tally.name+"\t"+s.ticket+"\n"...)
	}
}

// slotTicket returns the ticket for the call's `acquire`, or an empty text.
func (w *worker) slotTicket() string {
	if w.slot == nil {
		return ""
	}
	return w.slot.ticket
}

// isScarce returns whether a limit applies, or may apply because the agent has not stated the limits yet. It needs the
// pool's mutex, as do the methods below.
func (s *slot) isScarce() bool {
	return s != nil && (s.tally.use.maxConcurrent > 0 || s.tally.use.mode == "" && s.ticket != "")
}

// countsFor returns whether this process's own limit for a name already counts the slot's borrower.
func (s *slot) countsFor(u *poolUse) bool {
	return s != nil && &s.tally.use == u
}

func (s *slot) count(change int64) {
	if u := &s.tally.use; !s.parent.countsFor(u) {
		u.idleSlots += change
	}
}

// lender returns the slot of the nearest guard that still runs, or nil.
func (w *worker) lender() *slot {
	for _, s := range w.lenders {
		if !s.hasEnded {
			return s
		}
	}
	return nil
}

func (w *worker) occupy(s *slot) {
	if w.isHeld && !w.slot.countsFor(w.use) {
		w.use.idleSlots--
	}
	w.slot, s.isLent = s, true
}
