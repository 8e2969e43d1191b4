package pool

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
	Op, Name, Role                          string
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

type serviceState struct {
	reserve     Reserve
	connections ServicePool
}

type nameState struct {
	endpoint Endpoint
	pooled   PooledName
}

func (s reserveStep) run(t *testing.T, service *serviceState, name *nameState) any {
	r, e := &service.reserve, &name.endpoint
	at := time.Duration(s.At) * time.Millisecond
	u := Usage{
		cmp.Or(s.Workers, 32), s.Own + s.Others, s.Own, s.Own - s.Siblings, s.Waiting, s.OwnWaiting,
		s.Scoped, s.ScopedWaiting, s.Parallel, s.IsScoped, s.HasCall, s.HasPool,
	}
	held := HeldConnections{u.Own + s.Calls, u.Endpoint + s.Calls}
	switch s.Op {
	case "admit":
		return describeAdmission(r.Admit(e, at, u, map[string]Role{"server": ServerRole, "job": JobRole}[s.Role]))
	case "await":
		if r.AwaitsAgent(at, u) {
			return describeAdmission(Admission(r.AgentDue))
		}
		return "allow"
	case "pool_admit":
		return describeAdmission(service.connections.Admit(&name.pooled, at, held, u, r))
	case "pool_size":
		service.connections.Size = s.Size
	case "pool_answer":
		service.connections.RecordAnswer(&name.pooled, at, time.Duration(s.Took)*time.Millisecond, r)
	case "adopt":
		r.Adopt(Learned{s.Known[0], time.Duration(s.Known[1]) * time.Microsecond, s.Known[2]})
	case "sent":
		r.RecordSent(e, at)
	case "answer", "error":
		r.RecordEnd(e, at, u, s.Op == "answer", time.Duration(s.Took)*time.Millisecond)
	default:
		t.Fatal("unknown op", s.Op)
	}
	known := r.Learned()
	return []any{float64(known.Samples), float64(known.Latency.Microseconds()), float64(known.ShortagePPM)}
}

func describeAdmission(a Admission) any {
	switch a {
	case AllowCall:
		return "allow"
	case RejectCall:
		return "reject"
	default:
		return float64(a) / float64(time.Millisecond)
	}
}

func TestReserveFollowsTheVectors(t *testing.T) {
	text, err := os.ReadFile("../../../../tests/data/reserve_vectors.json")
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
			service, endpoints := &serviceState{}, map[string]*nameState{}
			for _, step := range vector.Steps {
				endpoints[step.Name] = cmp.Or(endpoints[step.Name], &nameState{})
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
