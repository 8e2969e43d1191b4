// Package http has what the HTTP calls of one client know about each other: their connections, and their services' silence.
package http
