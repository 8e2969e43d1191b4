// Package base has what several other packages need: the rules for names, patterns, timers, dialing and the kinds of results.
package base
