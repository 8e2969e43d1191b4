package breakerd_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// mutualTLS suits both sides. It uses only P-256, whose assembly the race detector does not slow down.
var mutualTLS = func() *tls.Config {
	private := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(1, 0, 0),
		DNSNames: []string{"api.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	signed, roots := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)), x509.NewCertPool()
	roots.AddCert(testkit.Must(x509.ParseCertificate(signed)))
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{signed}, PrivateKey: private}}, RootCAs: roots,
		ClientAuth: tls.RequireAnyClientCert, CurvePreferences: []tls.CurveID{tls.CurveP256}, SessionTicketsDisabled: true,
	}
}()

// serveOn runs a server until the end of the test.
func serveOn(t *testing.T, listener net.Listener, server *http.Server, hasTLS bool) {
	if hasTLS {
		config := mutualTLS.Clone()
		config.NextProtos = []string{"h2", "http/1.1"}
		listener = tls.NewListener(listener, config)
	}
	server.ErrorLog = log.New(io.Discard, "", 0)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
}

// serve starts a server in memory, and returns its URL. The scheme is "http" or "https".
func serve(t *testing.T, scheme string, handler http.Handler) string {
	listener := testkit.Must(virtual.Listen("tcp", "127.0.0.1:0"))
	serveOn(t, listener, &http.Server{Handler: handler}, scheme == "https")
	return scheme + "://" + listener.Addr().String()
}

// inMemory returns a transport that reaches those servers.
func inMemory() *http.Transport {
	return &http.Transport{DialContext: virtual.Dial, TLSClientConfig: mutualTLS.Clone(), ForceAttemptHTTP2: true}
}

func hostOf(url string) string {
	return testkit.Must(http.NewRequest(http.MethodGet, url, nil)).Host
}
