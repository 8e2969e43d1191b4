package breakerd

import (
	"cmp"
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"
)

// reserveStep is a step of tests/data/reserve_vectors.json, which explains the fields.
type reserveStep struct {
	Op, Name                                string
	At, Took, Times                         int64
	Workers, Own, Others, Siblings, Waiting int64
	Scoped, Parallel, Size, Calls           int64
	OwnWaiting                              int64 `json:"own_waiting"`
	ScopedWaiting                           int64 `json:"scoped_waiting"`
	IsScoped                                bool  `json:"is_scoped"`
	HasCall                                 bool  `json:"has_call"`
	HasPool                                 bool  `json:"has_pool"`
	Known                                   [3]int64
	Expect                                  any
}

func (s reserveStep) run(t *testing.T, service *serviceUse, name *poolUse) any {
	r, e := &service.reserve, &name.endpoint
	at := time.Duration(s.At) * time.Millisecond
	u := usage{
		cmp.Or(s.Workers, 32), s.Own + s.Others, s.Own, s.Own - s.Siblings, s.Waiting, s.OwnWaiting,
		s.Scoped, s.ScopedWaiting, s.Parallel, s.IsScoped, s.HasCall, s.HasPool,
	}
	held := heldConnections{u.own + s.Calls, u.endpoint + s.Calls}
	switch s.Op {
	case "admit":
		return describeAdmission(r.admit(e, at, u))
	case "await":
		if r.awaitsAgent(at, u) {
			return describeAdmission(admission(r.agentDue))
		}
		return "allow"
	case "pool_admit":
		return describeAdmission(service.connections.admit(&name.pooled, at, held, u, r))
	case "pool_size":
		service.connections.size = s.Size
	case "pool_answer":
		service.connections.recordAnswer(&name.pooled, at, time.Duration(s.Took)*time.Millisecond, r)
	case "adopt":
		r.adopt(learned{s.Known[0], time.Duration(s.Known[1]) * time.Microsecond, s.Known[2]})
	case "sent":
		r.recordSent(e, at)
	case "answer", "error":
		r.recordEnd(e, at, u, s.Op == "answer", time.Duration(s.Took)*time.Millisecond)
	default:
		t.Fatal("unknown op", s.Op)
	}
	known := r.learned()
	return []any{float64(known.samples), float64(known.latency.Microseconds()), float64(known.shortagePPM)}
}

func describeAdmission(a admission) any {
	switch a {
	case allowCall:
		return "allow"
	case rejectCall:
		return "reject"
	default:
		return float64(a) / float64(time.Millisecond)
	}
}

func TestReserveFollowsTheVectors(t *testing.T) {
	text, err := os.ReadFile("../../tests/data/reserve_vectors.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors struct {
		Cases []struct {
			Name  string
			Steps []reserveStep
		}
	}
	if err := json.Unmarshal(text, &vectors); err != nil || len(vectors.Cases) == 0 {
		t.Fatal("no cases:", err)
	}
	for _, vector := range vectors.Cases {
		t.Run(vector.Name, func(t *testing.T) {
			service, endpoints := &serviceUse{}, map[string]*poolUse{}
			for _, step := range vector.Steps {
				endpoints[step.Name] = cmp.Or(endpoints[step.Name], &poolUse{})
				var got any
				for range cmp.Or(step.Times, 1) {
					got = step.run(t, service, endpoints[step.Name])
				}
				if step.Expect != nil && !reflect.DeepEqual(got, step.Expect) {
					t.Fatalf("%+v gives %v", step, got)
				}
			}
		})
	}
}
