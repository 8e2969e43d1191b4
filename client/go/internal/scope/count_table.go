package scope

// countTable has the counts of one scope that are not zero. Calls to one name at a time need no map.
type countTable struct {
	levels [3]*Level
	counts [3]Counts
	more   map[*Level]Counts
}

// at accepts a nil receiver.
func (t *countTable) at(l *Level) Counts {
	if t == nil {
		return Counts{}
	}
	if i := t.index(l); i >= 0 {
		return t.counts[i]
	}
	return t.more[l]
}

func (t *countTable) add(l *Level, change Counts) (before, after Counts) {
	i := t.index(l)
	if i >= 0 {
		before = t.counts[i]
	} else if before = t.more[l]; before == (Counts{}) {
		i = t.index(nil)
	}
	after = Counts{before.InFlight + change.InFlight, before.Waiting + change.Waiting}
	switch isEmpty := after == (Counts{}); {
	case i >= 0 && isEmpty:
		t.levels[i] = nil
	case i >= 0:
		t.levels[i], t.counts[i] = l, after
	case isEmpty:
		delete(t.more, l)
	case t.more == nil:
		t.more = map[*Level]Counts{l: after}
	default:
		t.more[l] = after
	}
	return before, after
}

func (t *countTable) index(l *Level) int {
	for i := range t.levels {
		if t.levels[i] == l {
			return i
		}
	}
	return -1
}
