// Package pool has the rules that keep a slow service from taking the last workers or connections of a pool.
package pool
