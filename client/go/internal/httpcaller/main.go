// Command httpcaller is the caller of the suite for HTTP adapters, whose commands tests/adapters/callers.py describes.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"example.com/breakerd"
)

func main() {
	var callers sync.Map
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() { fmt.Println(words[0], execute(&callers, words[0], words[1], parse(words[2:]))) }()
	}
}

func execute(callers *sync.Map, number, verb string, given options) string {
	known, _ := callers.Load(given["client"])
	switch {
	case verb == "send":
		return known.(*caller).send(given)
	case verb == "close":
		known.(*caller).close()
	case given["hook"] != "" || given["retries"] == "status":
		return "unsupported" // net/http has no interceptors, and retries no status.
	default:
		callers.Store(number, open(given))
	}
	return "ok"
}

type caller struct {
	base      *http.Transport
	client    *breakerd.Client // Nil in the mode "plain".
	transport func() http.RoundTripper
	open      context.Context // Ends the unread responses.
	end       context.CancelFunc
}

func open(given options) *caller {
	c := &caller{base: http.DefaultTransport.(*http.Transport).Clone()}
	c.base.MaxIdleConnsPerHost, c.base.MaxConnsPerHost = 100, given.number("pool")
	c.open, c.end = context.WithCancel(context.Background())
	var shared http.RoundTripper = c.base
	if given["mode"] != "plain" {
		c.client = breakerd.New(breakerd.Options{Workers: given.number("workers")})
		shared = c.guard(given)
	}
	c.transport = func() http.RoundTripper {
		if c.client != nil && given["guard"] == "each" {
			return c.guard(given)
		}
		return shared
	}
	return c
}

func (c *caller) guard(given options) *breakerd.Transport {
	guarded := &breakerd.Transport{Client: c.client, Base: c.base, Balance: given["mode"] == "balanced"}
	if given["named"] != "" {
		guarded.Name = func(request *http.Request) string { return request.URL.Query().Get("service") }
	}
	return guarded
}

func (c *caller) send(given options) string {
	call := func(ctx context.Context) (string, error) { return c.call(ctx, given) }
	var answer string
	var err error
	if name := given["around"]; name != "" && c.client != nil {
		answer, err = breakerd.Do(c.open, c.client.Service(name), call)
	} else {
		answer, err = call(c.open)
	}
	switch {
	case errors.As(err, new(*breakerd.RejectedError)):
		return fmt.Sprintf("rejected %q", err)
	case err != nil:
		return fmt.Sprintf("failed %q", err)
	}
	return answer
}

func (c *caller) call(ctx context.Context, given options) (string, error) {
	if wait := given.duration("cancel"); wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		time.AfterFunc(wait, cancel)
	}
	method, body := http.MethodGet, io.Reader(nil)
	if size := given.number("upload"); size > 0 {
		method, body = http.MethodPost, strings.NewReader(strings.Repeat("x", size))
	}
	if given["source"] == "once" {
		body = struct{ io.Reader }{body}
	}
	request, err := http.NewRequestWithContext(ctx, method, given["url"], body)
	if err != nil {
		return "", err
	}
	response, err := (&http.Client{Transport: c.transport(), Timeout: given.duration("timeout")}).Do(request)
	if err != nil {
		return "", err
	}
	var length int64
	switch given["read"] {
	case "":
		length, err = io.Copy(io.Discard, response.Body)
	case "first":
		_, err = io.CopyN(io.Discard, response.Body, 1)
	case "events":
		time.Sleep(given.duration("pause"))
		length, err = io.Copy(&events{pause: given.duration("pause")}, response.Body)
	}
	if given["read"] != "never" {
		_ = response.Body.Close()
	}
	return fmt.Sprint("answered ", response.StatusCode, length), err
}

// events takes the pieces of a stream, and pauses after the first.
type events struct{ pause time.Duration }

func (e *events) Write(piece []byte) (int, error) {
	if bytes.Contains(piece, []byte("error")) {
		return 0, errors.New("an error event")
	}
	time.Sleep(e.pause)
	e.pause = 0
	return len(piece), nil
}

func (c *caller) close() {
	if c.client != nil {
		c.client.Close()
	}
	c.end()
	(&http.Client{Transport: c.transport()}).CloseIdleConnections()
}

type options map[string]string

func parse(words []string) options {
	given := options{}
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		given[name] = value
	}
	return given
}

// number is zero for an option that is not given.
func (o options) number(name string) int {
	value, _ := strconv.Atoi(o[name])
	return value
}

func (o options) duration(name string) time.Duration {
	return time.Duration(o.number(name)) * time.Millisecond
}
