package breakerd_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestTransportWithoutClientRefuses(t *testing.T) {
	_, err := (&breakerd.Transport{}).RoundTrip(httptest.NewRequest(http.MethodGet, "http://pay/", nil))
	if err == nil || err.Error() != "breakerd: Transport.Client is nil" {
		t.Error(err)
	}
}

func TestSilentNameServerIsTheCallersOwnFault(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, expire := testkit.Deadline(context.Background())
		resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() { _, _ = far.Read(make([]byte, 512)); expire() }()
			return near, nil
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
	})
}
