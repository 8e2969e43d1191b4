// Pod is an HTTPS server for agent/benches/pods. It prints the URL of each request that it has served.
//
// Its arguments are an address, a certificate and a key. SIGUSR1 makes it answer 500, SIGUSR2 repairs it, and SIGTERM
// shuts it down gracefully. After SIGHUP, it has one slower worker for each name.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	medianLatency = 100 * time.Millisecond
	busyLatency   = 280 * time.Millisecond // Fifteen requests a second keep six workers 70 % busy.
)

var (
	isBroken, isBusy atomic.Bool
	workers          sync.Map
)

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGHUP, syscall.SIGTERM)
	server := &http.Server{Addr: os.Args[1], Handler: http.HandlerFunc(serve)}
	go func() {
		if err := server.ListenAndServeTLS(os.Args[2], os.Args[3]); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	for received := <-signals; received != syscall.SIGTERM; received = <-signals {
		isBroken.Store(received == syscall.SIGUSR1)
		isBusy.Store(received == syscall.SIGHUP)
	}
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func serve(response http.ResponseWriter, request *http.Request) {
	if isBroken.Load() {
		http.Error(response, "broken", http.StatusInternalServerError)
		return
	}
	latency := time.Duration(float64(medianLatency) * math.Exp(0.3*rand.NormFloat64()))
	if isBusy.Load() {
		found, _ := workers.LoadOrStore(request.Host, make(chan struct{}, 1))
		worker := found.(chan struct{})
		select {
		case worker <- struct{}{}:
			defer func() { <-worker }()
		case <-request.Context().Done():
			return
		}
		latency = busyLatency
	}
	time.Sleep(latency)
	fmt.Println("https://" + request.Host + request.URL.Path)
	_, _ = fmt.Fprintln(response, "served")
}
