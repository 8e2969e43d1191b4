package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"example.com/breakerd"
)

func (a *application) send(ctx context.Context, url, accept string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", accept)
	return (&http.Client{Transport: &breakerd.Transport{Client: a.client}}).Do(request)
}

func (a *application) get(ctx context.Context, url string) (string, error) {
	response, err := a.send(ctx, url, "*/*")
	if err != nil {
		return "", err
	}
	if !strings.HasSuffix(url, "/stream") {
		defer func() { _ = response.Body.Close() }()
		_, err = io.ReadAll(response.Body)
	}
	return strconv.Itoa(response.StatusCode), err
}

func (a *application) drain(service, url string) string {
	transport := &breakerd.Transport{Client: a.client, Name: func(*http.Request) string { return service }}
	response, err := (&http.Client{Transport: transport}).Get(url)
	if err == nil {
		defer func() { _ = response.Body.Close() }()
		_, err = io.Copy(io.Discard, response.Body)
	}
	switch {
	case errors.As(err, new(*breakerd.RejectedError)):
		return "rejected"
	case err != nil:
		return "broken"
	default:
		return "ok"
	}
}

func (a *application) transaction(service *breakerd.Service, failures int) string {
	answer, err := breakerd.Do(context.Background(), service, func(ctx context.Context) (string, error) {
		for range failures {
			_, _ = breakerd.Do(ctx, service, func(context.Context) (any, error) { return nil, act("fail") })
		}
		a.client.Flush()
		return breakerd.Do(ctx, service, func(context.Context) (string, error) { return "ok", nil })
	})
	if rejected, ok := errors.AsType[*breakerd.RejectedError](err); ok {
		return rejected.Code
	}
	return answer
}

// guard runs work inside a guard of the URL's host.
func (a *application) guard(url string, work func(context.Context, string) (string, error)) string {
	service := a.service(strings.Split(url, "/")[2])
	return describe(breakerd.Do(context.Background(), service, func(ctx context.Context) (string, error) { return work(ctx, url) }))
}

// fanOut does what an errgroup does.
func (a *application) fanOut(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var requests sync.WaitGroup
	var statuses [5]string
	for index := range statuses {
		requests.Go(func() {
			var err error
			if statuses[index], err = a.get(ctx, url); err != nil {
				cancel(err)
			}
		})
	}
	requests.Wait()
	return statuses[0], context.Cause(ctx)
}

func (a *application) detached(_ context.Context, url string) (string, error) {
	return a.get(context.Background(), url)
}

func (a *application) hold(url, accept string) {
	a.guard(url, func(ctx context.Context, url string) (string, error) {
		if _, err := a.send(ctx, url, accept); err != nil {
			return "", err
		}
		select {}
	})
}

func (a *application) impatient(url string, patience time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(patience, cancel)
	_, _ = a.get(ctx, url)
}
