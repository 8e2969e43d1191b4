package base

import (
	"net/http"
	"reflect"
	"slices"
)

// StaysOpen returns whether a result of this type is still in use after its call. Such a call must not see the deadline,
// which cannot be lifted once a driver has copied it to a socket or a server.
func StaysOpen(result reflect.Type) bool {
	return result == reflect.TypeFor[*http.Response]() || result.Kind() == reflect.Chan || result.Kind() == reflect.Func ||
		result.NumMethod() > 0 && slices.ContainsFunc(openTypes, result.Implements)
}

var openTypes = []reflect.Type{
	reflect.TypeFor[interface{ Close() error }](),
	reflect.TypeFor[interface{ Close() }](),
	reflect.TypeFor[interface{ CloseSend() error }](),
	reflect.TypeFor[interface{ Commit() error }](),
}
