// Loop is the caller for Go's client. agent/benches/adapters/clients.py describes its arguments and its input.
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"example.com/breakerd"
)

func main() {
	mode, url, web := os.Args[2], os.Args[3], &http.Client{}
	if mode != "plain" {
		web.Transport = &breakerd.Transport{Client: breakerd.New(breakerd.Options{}), Balance: mode == "balance"}
	}
	for {
		var count, pauseMs int
		if _, err := fmt.Scanln(&count, &pauseMs); err != nil {
			return
		}
		for range count {
			if err := get(web, url); err != nil {
				log.Fatal(err)
			}
			time.Sleep(time.Duration(pauseMs) * time.Millisecond)
		}
		fmt.Println()
	}
}

func get(web *http.Client, url string) error {
	response, err := web.Get(url)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
