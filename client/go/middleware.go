package breakerd

import (
	"net/http"
	"reflect"
	"strings"

	"example.com/breakerd/internal/scope"
)

// Middleware gives each request its own scope, as [WithRequest] does. The scope lasts until next returns, even if the
// HTTP client has disconnected. A WebSocket gets no scope, so that you can mark each of its messages as a request.
func Middleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		// The copies that other middleware makes of a request share its header.
		ctx, end := scope.Serve(request.Context(), reflect.ValueOf(request.Header).UnsafePointer())
		if strings.EqualFold(request.Header.Get("Upgrade"), "websocket") {
			end()
		} else {
			defer end()
		}
		scoped := request.WithContext(ctx)
		defer copyBack(request, scoped)
		next.ServeHTTP(response, scoped)
	})
}

// copyBack lets the server remove the files of an upload, and outer middleware see the form and the route.
func copyBack(original, served *http.Request) {
	if original.Form == nil && served.Form != nil {
		original.Form, original.PostForm = served.Form, served.PostForm
	}
	if original.MultipartForm != served.MultipartForm {
		original.MultipartForm = served.MultipartForm
	}
	if original.Pattern != served.Pattern {
		original.Pattern = served.Pattern
	}
}
