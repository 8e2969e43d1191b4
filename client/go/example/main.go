// Serves /price with the answer of $PAYMENTS_URL, or with a fallback.
package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"example.com/breakerd"
)

func main() {
	client := breakerd.New(breakerd.Options{})
	defer client.Close()
	payments := client.Service("payments")
	// The transport shares the permit of the guard around it, so each call counts once.
	transport := &breakerd.Transport{Client: client, Name: func(*http.Request) string { return "payments" }}
	web := &http.Client{Transport: transport, Timeout: 2 * time.Second}

	http.HandleFunc("/price", func(response http.ResponseWriter, request *http.Request) {
		text, err := breakerd.DoWithFallback(request.Context(), payments,
			func(ctx context.Context) (string, error) { return price(ctx, web) },
			func(cause error) (string, error) { return "fallback: " + cause.Error() + "\n", nil })
		if err != nil {
			http.Error(response, err.Error(), http.StatusBadGateway)
			return
		}
		_, _ = io.WriteString(response, text)
	})
	address := net.JoinHostPort(cmp.Or(os.Getenv("HOST"), "127.0.0.1"), cmp.Or(os.Getenv("PORT"), "8080"))
	log.Print(http.ListenAndServe(address, breakerd.Middleware(http.DefaultServeMux)))
}

func price(ctx context.Context, web *http.Client) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, os.Getenv("PAYMENTS_URL"), nil)
	if err != nil {
		return "", err
	}
	response, err := web.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		// With its status, a guard can tell an outage from a denial.
		return "", breakerd.WithOutcome(errors.New(response.Status), breakerd.OutcomeOfStatus(response.StatusCode, response.Header))
	}
	body, err := io.ReadAll(response.Body)
	return "price: " + string(body), err
}
