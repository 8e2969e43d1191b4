// Package cache measures and copies the results that a fallback keeps.
package cache
