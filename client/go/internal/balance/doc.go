// Package balance checks the dialer of a transport with the option Balance.
package balance
