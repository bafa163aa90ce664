package main

import (
	"strings"
	"testing"
)

func TestOnlyItsOwnMethodsTakeAMutex(t *testing.T) {
	for source, isRejected := range map[string]bool{
		"func (q *queue) f() { q.mu.Lock() }":             false,
		"func (q *queue) f() { q.workMu.Lock() }":         false,
		"func f() { var mu sync.Mutex; mu.Lock() }":       false,
		"func f(q *queue) { q.mu.Lock() }":                true,
		"func (b *batch) f() { b.queue.mu.Lock() }":       true,
		"func (u *Uploader) f(q *queue) { q.mu.RLock() }": true,
	} {
		findings, err := checkFile("node/sending/delivery/a.go", []byte("package delivery\n"+source))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(strings.Join(findings, ""), "takes the mutex"); got != isRejected {
			t.Errorf("%s: the findings are %q", source, findings)
		}
	}
}
