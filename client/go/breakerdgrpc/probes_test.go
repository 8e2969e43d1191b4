package breakerdgrpc_test

import (
	"bufio"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

const policyTimeoutMicros = 500_000

// grantProbes returns a client whose agent grants each call as a probe, and the fields of its reports.
func grantProbes(t *testing.T) (*breakerd.Client, <-chan []string) {
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "a"))
	if err != nil {
		t.Fatal(err)
	}
	reports := make(chan []string, 8)
	go func() {
		if connection, err := listener.Accept(); err == nil {
			serveProbes(connection, reports)
		}
	}()
	client := breakerd.New(breakerd.Options{Socket: listener.Addr().String(), Deadline: 20 * time.Second})
	t.Cleanup(func() { client.Close(); _ = listener.Close() })
	return client, reports
}

func serveProbes(connection net.Conn, reports chan<- []string) {
	send := func(text string) bool {
		_, err := io.WriteString(connection, text)
		return err == nil
	}
	_, _ = io.CopyN(io.Discard, connection, 8)
	send("BRKD\x02\x80\x00\x00")
	go func() {
		for send("heartbeat\n") {
			time.Sleep(100 * time.Millisecond)
		}
	}()
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		switch fields := strings.Split(lines.Text(), "\t"); fields[0] {
		case "acquire":
			send("granted\t\tticket\t1000000\t" + strconv.Itoa(policyTimeoutMicros) + "\t0\n")
		case "sync":
			send("synced\n")
		case "report":
			reports <- fields
		}
	}
}

func TestOpenStreamHoldsNoProbe(t *testing.T) {
	breakers, reports := grantProbes(t)
	client := dial(t, breakers)
	for request, want := range map[string]string{"quiet": "cancelled", "0": "success"} {
		if _, err := client.Watch(t.Context(), &health.HealthCheckRequest{Service: request}); err != nil {
			t.Fatal(err)
		}
		select {
		case report := <-reports:
			if took, _ := strconv.Atoi(report[4]); report[3] != want || took > policyTimeoutMicros {
				t.Errorf("%s: %q", request, report)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("%s: the stream holds its probe", request)
		}
	}
}
