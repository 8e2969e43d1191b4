package breakerd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	poolrules "example.com/breakerd/internal/pool"
)

const (
	servicesMax  = 16_384
	questionsMax = 65_536
	// The deadline is measured in turns of a timer, so that a pause of this process does not count as the agent's silence.
	silentTurns = 10
	turnsMax    = 80 // How long a call waits behind others while the agent answers them.

	poolWaitDefault = 50 * time.Millisecond
	notGranted      = "the agent did not grant a permit in time"
)

// link decides calls by its copies of the agent's decisions, and asks the agent for permits.
type link struct {
	warnings
	redirects
	balancer
	connections
	options     Options
	due, urgent chan struct{} // They wake the writer: after the batch interval, or at once.
	stop        context.CancelFunc
	open        context.Context // Ends when the client begins to close.
	endWaits    context.CancelFunc
	waiters     sync.RWMutex // Each queued call with a wait holds it, so that closing can report their rejections.
	listeners   listeners
	pool        pool
	served      servedNames
	isConnected atomic.Bool  // From a connection's first heartbeat to its end.
	isAway      atomic.Bool  // Whether there is a problem, for readers without the mutex.
	isLost      atomic.Bool  // Whether a connection has ended since the agent's last line.
	working     atomic.Int32 // The reader and the writer, while they do not wait for the socket.

	linesReceived, unsentLines, unguarded, outcomesLost atomic.Int64
	hasWarned, hasRetries, isMeasuringLag               atomic.Bool

	mutex       sync.Mutex
	tallies     map[string]*tally
	listed      []*tally
	unsent      []byte // The lines of questions and releases.
	unsentHolds []byte
	questions   []*question // Unanswered, in order.
	problem     string      // Why calls do not wait for the agent. Empty if they do.
	isWatching  bool
}

// question is a request that the agent answers.
type question struct {
	tally    *tally
	turns    int
	answer   chan fields // Receives nil if there is none.
	isClosed atomic.Bool // Set by the answer or by the caller's departure, whichever is first.
}

// manyClients is well below the usual limit of 1,024 open files.
const manyClients = 100

var (
	openLinks          atomic.Int32
	hasWarnedOfClients atomic.Bool
)

func newLink(options Options) *link {
	ctx, stop := context.WithCancel(context.Background())
	l := &link{
		options: options, due: make(chan struct{}, 1), urgent: make(chan struct{}, 1), tallies: map[string]*tally{},
	}
	l.open, l.endWaits = context.WithCancel(ctx)
	l.logger = options.Logger
	l.pool.workers, l.pool.source = l.poolSize()
	l.pool.isEnforced = l.pool.isStated() || options.LocalBreaker != nil
	if openLinks.Add(1) > manyClients && !hasWarnedOfClients.Swap(true) {
		l.log().Warn("breakerd: many clients are open, and each has a connection; create one for the process, or close them")
	}
	l.stop = sync.OnceFunc(func() { openLinks.Add(-1); stop() })
	go l.run(ctx)
	return l
}

func (l *link) acquire(p *permitState, wait time.Duration) error {
	err := p.tryInstances(p.parent, func() error { return l.acquireUnqueued(p, wait) })
	if err == errNeedsQueue {
		return l.tallyOf(p.service).acquireWithin(p, wait)
	}
	return err
}

var errNeedsQueue = errors.New("the call must pass the queue of waiting calls")

// acquireUnqueued decides a call that is honoured or has no wait.
func (l *link) acquireUnqueued(p *permitState, wait time.Duration) error {
	ctx, t, into := p.parent, l.tallyOf(p.service), &p.own
	if into.honour.applies() {
		// Unlike an acquire, this updates the copy without counting a rejection.
		if t.needsConfirmation() && ctx.Err() == nil {
			t.unconfirmedFailures.Store(0)
			if l.ask(ctx, nil, "sync\n") == nil && ctx.Err() != nil {
				return ctx.Err()
			}
		}
		if !t.decision.Load().isForcedOpen() && into.worker.takeHonoured(t, into.request) {
			return l.acquireHonoured(ctx, t, into)
		}
	}
	if wait > 0 {
		return errNeedsQueue
	}
	if d := t.decision.Load(); p.enclosing == nil && t.takePlain(d) {
		p.plain, into.worker.use, into.worker.isHeld = d, &t.use, true
		into.worker.request = t.use.plainRequest(into.request)
		t.use.joinPlain(into.request)
		into.terms, into.ledger, into.began = &d.terms, t, t.allow(d.timesAll)
		return nil
	}
	if err := into.worker.take(ctx, t, into.request); err != nil {
		return err
	}
	if err := l.decide(ctx, t, p.sampled, into); err != nil {
		into.worker.end(ended{})
		return err
	}
	into.send()
	return nil
}

// decide gets the breaker's decision on a call that has a worker.
func (l *link) decide(ctx context.Context, t *tally, sampled int64, into *grant) error {
	if d := t.decision.Load(); d != nil && sampled == 0 && (d.allowsAll() || !t.continuesRequest(into)) {
		isSelected, mustAsk := d.share == allCalls, d.share == 0 && d.claimRetry()
		if !isSelected && !mustAsk {
			isSelected, mustAsk = t.selects(d.share)
		}
		switch {
		case !isSelected && !mustAsk:
			return d.reject()
		case isSelected && d.permits == "none" && !t.needsConfirmation():
			into.terms, into.ledger, into.began = &d.terms, t, t.allow(d.timesAll)
			return nil
		}
		sampled = d.share
	}
	answer, err := l.askForPermit(ctx, t, into, sampled)
	if err != nil {
		return err
	}
	switch answer.text(0) {
	case "granted":
		t.acceptPermit(answer, into)
		t.waitForDrill(ctx, answer.duration(1))
		return nil
	case "rejected":
		t.waitForDrill(ctx, answer.duration(1))
		rejection := answer.rejection(2)
		return &rejection
	}
	err = l.decideLocally(t, answer, into)
	if rejection, ok := err.(*RejectedError); ok && rejection.Code == "unconfirmed" {
		t.update(func() { t.rejected++ })
	}
	return err
}

func (t *tally) acceptPermit(answer fields, into *grant) {
	terms := answer.terms()
	terms.isPermit = true
	t.timeout.Store(int64(terms.timeout))
	into.terms, into.ledger, into.began = &terms, t, now()
}

// decideLocally decides a call that the agent has neither granted nor rejected. Its error is a *RejectedError.
func (l *link) decideLocally(t *tally, answer fields, into *grant) error {
	if d := t.decision.Load(); d != nil && d.share > 0 && d.permits == "none" {
		into.terms, into.ledger, into.began = &d.terms, t, t.allow(d.timesAll)
		return nil
	}
	if answer.text(0) == "error" {
		l.warn("breakerd does not guard this service", "service", t.name, "reason", answer.text(1))
	} else {
		if err := l.unanswered(t); err != nil {
			return err
		}
		if err := into.worker.checkLimit(t); err != nil {
			return err
		}
	}
	undecided, err := t.undecidedTerms()
	if err != nil {
		return err
	}
	l.unguarded.Add(1)
	into.terms, into.ledger, into.began = undecided, t, t.allow(undecided.localGeneration != 0)
	return nil
}

// askForPermit repeats its question while the agent holds the call. A call whose context has already ended asks once.
func (l *link) askForPermit(ctx context.Context, t *tally, g *grant, sampled int64) (fields, error) {
	asking := ctx
	if ctx.Err() != nil {
		asking = context.WithoutCancel(ctx)
	}
	for {
		answer := l.sendAcquire(asking, t, g, sampled, 0)
		if answer == nil {
			return nil, asking.Err()
		}
		if !answer.isPoolWait() {
			return answer, nil
		}
		if sleep(ctx, cmp.Or(answer.rejection(2).RetryAfter, poolWaitDefault)); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (l *link) sendAcquire(ctx context.Context, t *tally, g *grant, sampled int64, wait time.Duration) fields {
	t.notePoolUse(0)
	t.unconfirmedFailures.Store(0)
	progress := t.progressOf(g)
	if progress.Levels > 0 {
		sampled = 0
	}
	return l.ask(ctx, t, acquireLine(t.name, sampled, wait, g.worker.slotTicket(), progress))
}

// unanswered rejects a call that needs a permit while the copy of the decision is valid.
func (l *link) unanswered(t *tally) error {
	if d := t.decision.Load(); d != nil && (d.permits == "required" || d.share == 0) {
		rejection := d.reject()
		rejection.Code, rejection.Reason = "unconfirmed", notGranted
		return rejection
	}
	l.mutex.Lock()
	problem := l.problem
	isNews := problem != "" && !l.hasWarned.Swap(true)
	l.mutex.Unlock()
	if isNews {
		effect := "calls are allowed unguarded"
		if l.options.LocalBreaker != nil {
			effect = "local breakers decide"
		}
		l.log().Warn("the breakerd agent is unavailable, so "+effect, "reason", problem)
	}
	return nil
}

// ask sends a line and waits for its answer. It returns nil if there is none.
func (l *link) ask(ctx context.Context, t *tally, line string) fields {
	q := &question{tally: t, answer: make(chan fields, 1)}
	l.mutex.Lock()
	if l.problem != "" || len(l.questions) >= questionsMax {
		l.mutex.Unlock()
		return nil
	}
	l.unsent, l.questions = append(l.unsent, line...), append(l.questions, q)
	if !l.isWatching {
		l.isWatching = true
		go l.watch()
	}
	l.mutex.Unlock()
	signal(l.urgent)
	select {
	case answer := <-q.answer:
		return answer
	case <-ctx.Done():
		q.giveUp()
		return <-q.answer
	}
}

// watch ends the waits that last too long, for as long as there are any. With a timer for each call, a burst would starve
// the connection's reader, which would look like the agent's silence.
func (l *link) watch() {
	turn := time.NewTicker(max(l.options.Deadline/silentTurns, 1))
	defer turn.Stop()
	for seen, silent, isWatching := l.linesReceived.Load(), 0, true; isWatching; {
		<-turn.C
		elapsed := l.endTurn()
		l.mutex.Lock()
		if silent += elapsed; l.linesReceived.Load() != seen {
			seen, silent = l.linesReceived.Load(), 0
		}
		if silent >= silentTurns && len(l.questions) > 0 && l.problem == "" {
			l.setProblem(notResponding)
		}
		for _, q := range l.questions {
			if q.turns++; q.turns >= turnsMax || l.problem != "" {
				q.giveUp()
			}
		}
		isWatching = len(l.questions) > 0 && l.problem == ""
		l.isWatching = isWatching
		l.mutex.Unlock()
	}
}

// giveUp ends the wait without an answer, unless it has already ended.
func (q *question) giveUp() {
	if !q.isClosed.Swap(true) {
		q.answer <- nil
	}
}

// receive handles a line from the agent.
func (l *link) receive(line fields) {
	l.working.Add(1)
	defer l.working.Add(-1)
	var q *question
	var toConfirm []*tally
	l.mutex.Lock()
	l.linesReceived.Add(1)
	l.isLost.Store(false)
	l.setProblem("")
	switch t := l.tallies[line.text(1)]; line.text(0) {
	case "decision":
		if t != nil {
			t.follow(line.decision(t))
			t.timeout.Store(int64(line.terms().timeout))
		}
	case "fallback":
		if t != nil {
			t.fallback.follow(line.fallback())
		}
	case "weight", "out":
		if t != nil {
			t.receiveGuidance(line)
		}
	case "test":
		if t != nil {
			t.receiveTest(line)
		}
	case "weights":
		if t != nil {
			t.receiveWeights(line)
		}
	case "limits":
		if t != nil {
			l.pool.change(func() {
				t.use.mode, t.use.maxConcurrent = line.text(2), line.number(3)
				t.use.service.reserve.Adopt(poolrules.Learned{Samples: line.number(4), Latency: line.duration(5), ShortagePPM: line.number(6)})
			})
		}
	case "heartbeat":
		l.isConnected.Store(true)
		l.sendServed()
		for _, each := range l.tallies {
			toConfirm = append(toConfirm, each)
			if len(l.listeners.current()) > 0 {
				l.subscribe(each)
			}
		}
	case "forget":
		if t != nil {
			t.follow(nil)
		}
	case "granted", "rejected", "error", "synced":
		if len(l.questions) > 0 {
			q, l.questions = l.questions[0], l.questions[1:]
		}
	}
	l.mutex.Unlock()
	for _, t := range toConfirm {
		t.confirmInFlight()
		t.updateReport(func(*poolReport) {})
		t.eachQueue((*waitQueue).listIfDue)
	}
	if q != nil && !q.isClosed.Swap(true) {
		q.answer <- line
	} else if q != nil && line.text(0) == "granted" {
		q.tally.report(&terms{ticket: line.terms().ticket, isPermit: true}, ended{Result: Cancelled})
	}
	if l.hasWarned.Load() && l.hasWarned.Swap(false) {
		l.log().Info("the breakerd agent is available again")
	}
}

// lose discards the decisions and questions of a connection that has ended.
func (l *link) lose(problem string) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.isLost.Store(true)
	if problem == tooOld && l.problem != tooOld {
		l.hasWarned.Store(false) // A warning about the agent's absence has not named this cause.
	}
	l.setProblem(problem)
	l.isConnected.Store(false)
	l.served.sent = 0
	for _, t := range l.tallies {
		t.follow(nil)
		t.loseWeights()
		t.updateReport(func(r *poolReport) { r.sent = 0 })
		t.eachQueue(func(q *waitQueue) { q.report.sent = 0 })
	}
	for _, q := range l.questions {
		q.giveUp()
	}
	l.unsent, l.unsentHolds, l.questions = nil, nil, nil
}

// setProblem discards the state of the local breakers when the agent returns. The caller holds the mutex.
func (l *link) setProblem(problem string) {
	l.problem = problem
	if wasAway := l.isAway.Swap(problem != ""); wasAway && problem == "" && l.options.LocalBreaker != nil {
		for _, t := range l.tallies {
			t.changeStatus(t.status.circuit.restart)
		}
	}
}

func (l *link) tallyOf(service *Service) *tally {
	t := service.tally.Load()
	if t == nil || t.decision.Load() == nil {
		t = l.tally(service.name)
		service.tally.Store(t)
	}
	return t
}

func (l *link) tally(name string) *tally {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.tallies[name] == nil {
		for other, t := range l.tallies {
			if len(l.tallies) < servicesMax {
				break
			}
			t.decision.Store(nil)
			t.loseWeights()
			delete(l.tallies, other)
			l.pool.removeName(other)
		}
		l.tallies[name] = &tally{link: l, name: name, earned: newEarnedRetries(), status: status{lastUsed: now()}}
		l.tallies[name].instances = instanceTable{service: name, source: l.tallies[name]}
		l.pool.addName(name, &l.tallies[name].use)
		if settings := l.options.LocalBreaker; settings != nil {
			l.tallies[name].status.circuit = newCircuit(*settings)
		}
	}
	return l.tallies[name]
}

// enlist adds a tally to the next batch.
func (l *link) enlist(t *tally) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.listed = append(l.listed, t)
	signal(l.due)
}

// dropOutdated prepares the outcomes that were kept without an agent.
func (l *link) dropOutdated() {
	l.mutex.Lock()
	listed := slices.Clone(l.listed)
	l.mutex.Unlock()
	for _, t := range listed {
		t.dropOutdated()
	}
}

// nextBatch takes all unsent lines. Outcomes precede questions, which may depend on them.
func (l *link) nextBatch() (batch []byte, outcomes int64) {
	l.working.Add(1)
	defer l.working.Add(-1)
	l.mutex.Lock()
	listed, questions := l.listed, l.unsent
	l.listed, l.unsent = nil, nil
	l.mutex.Unlock()
	for _, t := range listed {
		var calls int64
		batch, calls = t.drain(batch)
		outcomes += calls
	}
	// Holds are taken last and sent first, so that none follows the report of its permit.
	l.mutex.Lock()
	batch, l.unsentHolds = slices.Insert(batch, 0, l.unsentHolds...), nil
	l.mutex.Unlock()
	return append(l.drainWaitReports(l.drainReports(batch)), questions...), outcomes
}

func (l *link) events() *listeners {
	return &l.listeners
}

func (l *link) fallbacks(service *Service) *fallbackStore {
	return &l.tallyOf(service).fallback
}

func (l *link) fellBack(service string, kind fallbackKind, answered bool) {
	t := l.tally(service)
	t.update(func() {
		if t.fallbacks++; answered {
			t.answered++
		}
		if kind == byPolicy {
			if t.policyFallbacks++; answered {
				t.policyAnswered++
			}
		}
	})
}

func (l *link) flush() bool {
	return l.ask(context.Background(), nil, "sync\n") != nil
}

func (l *link) close() {
	l.endWaits()
	l.waiters.Lock()
	defer l.waiters.Unlock()
	l.flush()
	l.listeners.replace(nil)
	l.stop()
}

func (l *link) counters() Counters {
	return Counters{Unguarded: l.unguarded.Load(), OutcomesLost: l.outcomesLost.Load()}
}

func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

func sleep(ctx context.Context, duration time.Duration) {
	if duration > 0 {
		timer := time.NewTimer(duration)
		defer timer.Stop()
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
	}
}
