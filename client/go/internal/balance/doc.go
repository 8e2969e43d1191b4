// Package balance has the parts of the option Balance that need no call: the limit on tests, and the check of a dialer.
package balance
