// Package call has the parts of one guarded call that need no permit: its timeout, and the history of its streams.
package call
