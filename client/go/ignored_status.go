package breakerd

// A policy can count an ignored status by its number. Programs compare such an [Outcome] with one that has no kind, so
// the kind travels beside it.

import "strconv"

// ignoredHTTP returns the kind of a response with this outcome and status, or an empty text unless it is ignored.
func ignoredHTTP(outcome Outcome, status int) string {
	if outcome.Result != Ignored {
		return ""
	}
	return "http_" + strconv.Itoa(status)
}

// ignoredStatus returns the kind of the status that has made an error's outcome ignored, or an empty text.
func ignoredStatus(outcome Outcome, err error) string {
	if outcome.Result != Ignored || outcome.Kind != "" && outcome.Kind != "http_408" {
		return ""
	}
	defer ignorePanic()
	chain := causes(err)
	if _, isChosen := chosenOutcome(chain); isChosen {
		return ""
	}
	for _, cause := range chain {
		if status := statusOf(cause); status >= 400 {
			return ignoredHTTP(outcome, status)
		}
		if code, _ := grpcCode(cause); code != 0 && !invalidRPC.MatchString(cause.Error()) {
			return "grpc_" + strconv.FormatUint(code, 10)
		}
		if group, ok := cause.(interface{ Unwrap() []error }); ok {
			for _, member := range group.Unwrap() {
				if kind := ignoredStatus(OutcomeOfError(member), member); kind != "" {
					return kind
				}
			}
		}
	}
	return ""
}
