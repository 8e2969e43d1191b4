package breakerd

// waitingRequests counts the waiting calls of one service by their request scopes.
type waitingRequests struct {
	calls  map[any]int64
	scoped int64
	lone   int64 // The calls whose request has no other.
}

// count ignores a call without a request.
func (w *waitingRequests) count(request any, change int64) {
	if request == nil {
		return
	}
	if w.calls == nil {
		w.calls = map[any]int64{}
	}
	if w.scoped += change; w.calls[request] == 1 {
		w.lone--
	}
	switch w.calls[request] += change; w.calls[request] {
	case 0:
		delete(w.calls, request)
	case 1:
		w.lone++
	}
}
