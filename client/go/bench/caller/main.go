// Caller requests each URL of its input at once, for agent/benches/pods. It prints those that succeed.
package main

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"example.com/breakerd"
)

func main() {
	transport := &breakerd.Transport{Client: breakerd.New(breakerd.Options{}), Balance: slices.Contains(os.Args, "balance")}
	web := &http.Client{Transport: transport, Timeout: 2 * time.Second}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		go get(web, lines.Text())
	}
}

func get(web *http.Client, url string) {
	response, err := web.Get(url)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	defer func() { _ = response.Body.Close() }()
	if _, err = io.Copy(io.Discard, response.Body); err == nil && response.StatusCode == http.StatusOK {
		fmt.Println(url)
	}
}
