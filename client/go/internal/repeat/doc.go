// Package repeat decides when a repeatable call is late, and whether second attempts pay off.
package repeat
