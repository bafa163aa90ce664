// Package nodetest provides helpers for tests. It imports no other package of this module, so the
// tests of every package may use it.
package nodetest

import (
	"os"
	"strings"
	"sync"
	"testing"
)

// MustWrite writes a file or fails the test.
func MustWrite(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Log collects log output. It is safe for concurrent use, and the zero value is empty.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// Count returns how often part occurs in the log.
func (l *Log) Count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

// Has reports whether part occurs in the log.
func (l *Log) Has(part string) bool { return l.Count(part) > 0 }
