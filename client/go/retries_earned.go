package breakerd

const (
	retryPrice               = 50 // The balance is in fiftieths of a retry.
	firstBalance, balanceMax = 3 * retryPrice, 10 * retryPrice
	scoreOfSuccess, scoreMax = 4, 20
	failureRunMax            = 10
)

// earnedRetries allows retries beyond the budget while they succeed, and a few trials to find out whether they do. Its
// owner provides the lock.
type earnedRetries struct {
	balance int64
	score   int64 // Positive while retries help.
	run     int64 // The failures since the last success.
}

func newEarnedRetries() earnedRetries {
	return earnedRetries{balance: firstBalance, run: failureRunMax}
}

// recordCalls counts calls with one outcome, whether or not they are retries.
func (e *earnedRetries) recordCalls(outcome Outcome, calls int64) {
	switch {
	case outcome.Result == Success && e.score > 0:
		e.run, e.balance = 0, min(e.balance+calls*retryPrice, balanceMax)
	case outcome.Result == Success:
		e.run, e.balance = 0, min(e.balance+calls, balanceMax)
	case outcome.isFailure():
		e.run = min(e.run+calls, failureRunMax)
	}
}

// recordRetry scores the retry of a quick failure.
func (e *earnedRetries) recordRetry(outcome Outcome) {
	if outcome.Result == Success {
		e.score = min(e.score+scoreOfSuccess, scoreMax)
	} else if outcome.isFailure() {
		e.score = max(e.score-1, 0)
	}
}

// spend takes one retry, if there is one. While the agent allows retries, those of the budget are the trials.
func (e *earnedRetries) spend(mayRetry bool) bool {
	if e.balance < retryPrice || e.run >= failureRunMax || e.score == 0 && mayRetry {
		return false
	}
	e.balance -= retryPrice
	return true
}

func (e *earnedRetries) refund() {
	e.balance = min(e.balance+retryPrice, balanceMax)
}
