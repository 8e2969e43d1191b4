// Package choose derives the name of an instance from an entry of a caller's list.
package choose
