package breakerdgrpc

import (
	"context"
	"errors"
	"sync"

	"example.com/breakerd"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/endpointsharding"
	"google.golang.org/grpc/balancer/pickfirst"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// BalancerName is the load balancing policy that this package registers. Select it in the service config:
//
//	{"loadBalancingConfig": [{"breakerd": {}}]}
//
// The policy chooses among gRPC's ready endpoints as [breakerd.Choose] does, and names each endpoint after its first
// address. A call counts once for its service, and each of its attempts counts for the weight of the endpoint that it
// used. gRPC's own retries prefer another endpoint. Calls that do not go through the [Interceptors] are balanced by
// round robin.
const BalancerName = "breakerd"

func init() {
	balancer.Register(builder{})
}

type builder struct{}

func (builder) Name() string { return BalancerName }

func (builder) Build(connection balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	child := balancer.Get(pickfirst.Name).Build
	return policy{endpointsharding.NewBalancer(&channel{ClientConn: connection}, options, child, endpointsharding.Options{})}
}

// policy leaves the connection to each endpoint to gRPC's pick_first.
type policy struct {
	balancer.Balancer
}

func (p policy) UpdateClientConnState(state balancer.ClientConnState) error {
	return p.Balancer.UpdateClientConnState(balancer.ClientConnState{ResolverState: pickfirst.EnableHealthListener(state.ResolverState)})
}

// channel replaces the picker while any endpoint is ready.
type channel struct {
	balancer.ClientConn
	mutex sync.Mutex
	state balancer.State
}

func (c *channel) UpdateState(state balancer.State) {
	ready := &picker{roundRobin: state.Picker, offer: breakerd.Offer{Repick: c.repick}}
	for _, child := range endpointsharding.ChildStatesFromPicker(state.Picker) {
		if child.State.ConnectivityState == connectivity.Ready && len(child.Endpoint.Addresses) > 0 {
			ready.offer.Instances = append(ready.offer.Instances, child.Endpoint.Addresses[0].Addr)
			ready.children = append(ready.children, child.State.Picker)
		} else if child.State.ConnectivityState != connectivity.TransientFailure {
			ready.offer.MayGrow = true
		}
	}
	if len(ready.children) > 0 {
		state.Picker = ready
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.state = state
	c.ClientConn.UpdateState(state)
}

// repick makes gRPC repeat the picks that it has queued.
func (c *channel) repick() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.ClientConn.UpdateState(c.state)
}

// routeKey includes the method, because credentials and other interceptors make their own calls with a call's context.
type routeKey struct {
	method string
}

func withRoute(ctx context.Context, method string, route *breakerd.Route) context.Context {
	return context.WithValue(ctx, routeKey{method}, route)
}

type picker struct {
	offer      breakerd.Offer
	children   []balancer.Picker
	roundRobin balancer.Picker
}

func (p *picker) Pick(call balancer.PickInfo) (balancer.PickResult, error) {
	route, isGuarded := call.Ctx.Value(routeKey{call.FullMethodName}).(*breakerd.Route)
	if !isGuarded {
		return p.roundRobin.Pick(call)
	}
	attempt, err := route.Pick(call.Ctx, p.offer)
	if errors.Is(err, breakerd.ErrPickPending) {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
	} else if err != nil {
		return balancer.PickResult{}, withStatus(err)
	}
	result, err := p.children[attempt.Index()].Pick(call)
	if err != nil {
		attempt.Cancel()
		return result, err
	}
	childDone := result.Done
	result.Done = func(done balancer.DoneInfo) {
		// An attempt is not sent if its connection has just closed, or if a hung server has no free stream.
		if done.BytesSent || status.Code(done.Err) == codes.DeadlineExceeded {
			attempt.Done(done.Err)
		} else {
			attempt.Cancel()
		}
		if childDone != nil {
			childDone(done)
		}
	}
	return result, nil
}
