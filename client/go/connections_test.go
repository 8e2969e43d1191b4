package breakerd_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

func TestRejectionIsAlsoARefusedConnection(t *testing.T) {
	server := httptest.NewServer(nil)
	server.Close()
	fake := breakerd.NewFake()
	fake.OpenBreaker(server.Listener.Addr().String())
	guarded := &http.Client{Transport: &breakerd.Transport{Client: fake.Client}}
	for _, web := range []*http.Client{{}, guarded} {
		_, err := web.Get(server.URL)
		var dial *net.OpError
		if !errors.As(err, &dial) || dial.Op != "dial" || !errors.Is(err, syscall.ECONNREFUSED) || err.(net.Error).Timeout() {
			t.Error(err)
		}
	}

	_, err := guarded.Transport.RoundTrip(httptest.NewRequest(http.MethodGet, server.URL, nil))
	if rejection, ok := err.(*breakerd.RejectedError); !ok || rejection.Code != "test" {
		t.Error(err)
	}
	wrapped, outer := fmt.Errorf("giving up: %w", err), fake.Service("outer")
	fellBack, _ := breakerd.DoWithFallback(context.Background(), outer,
		func(context.Context) (bool, error) { return false, wrapped }, func(error) (bool, error) { return true, nil })
	if !fellBack || results(fake, "outer") != "" || (breakerd.Retries{Service: outer}).Allows(context.Background(), wrapped) {
		t.Error(fellBack, results(fake, "outer"))
	}
}

func TestTransportWithoutClientRefuses(t *testing.T) {
	_, err := (&breakerd.Transport{}).RoundTrip(httptest.NewRequest(http.MethodGet, "http://pay/", nil))
	if err == nil || err.Error() != "breakerd: Transport.Client is nil" {
		t.Error(err)
	}
}

func TestSilentNameServerIsTheCallersOwnFault(t *testing.T) {
	silent := testkit.Must(net.ListenPacket("udp", "127.0.0.1:0"))
	defer func() { _ = silent.Close() }()
	ctx, expire := testkit.Deadline(context.Background())
	go func() { _, _, _ = silent.ReadFrom(make([]byte, 512)); expire() }()
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", silent.LocalAddr().String())
	}}
	fake, base := breakerd.NewFake(), &http.Transport{DialContext: (&net.Dialer{Resolver: resolver, Timeout: time.Second}).DialContext}
	_, err := breakerd.Do(ctx, fake.Service("pay.test"), func(ctx context.Context) (*http.Response, error) {
		request := testkit.Must(http.NewRequestWithContext(ctx, http.MethodGet, "http://pay.test/", nil))
		return (&breakerd.Transport{Client: fake.Client, Base: base}).RoundTrip(request)
	})
	got := fake.Outcomes("pay.test")
	if err == nil || len(got) != 1 || got[0] != (breakerd.Outcome{Result: breakerd.Failure, Kind: "connect", OwnFault: true}) {
		t.Error(got, err)
	}
}
