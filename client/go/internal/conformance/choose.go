package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"example.com/breakerd"
)

func (a *application) choose(name string, instances, bad []string, order string, times int) string {
	choose, words := breakerd.Choose[string], make([]string, times)
	if order == "ordered" {
		choose = breakerd.ChooseInOrder
	}
	for index := range words {
		chosen, _ := choose(context.Background(), a.service(name), instances, func(_ context.Context, instance string) (string, error) {
			if slices.Contains(bad, instance) {
				return instance, act("fail")
			}
			return instance, nil
		})
		words[index] = cmp.Or(chosen, "rejected")
		time.Sleep(2 * time.Millisecond)
	}
	return strings.Join(words, " ")
}
