//go:build unix

package each

import (
	"testing"
	"time"
)

func TestRestartKeepsTheAgeOfARetriedFile(t *testing.T) {
	r := &runner{cfg: Config{Tries: 5, seams: seams{backoff: func(n int) time.Duration { return time.Duration(n) * time.Hour }}}}
	due := time.Now().Add(time.Minute).Truncate(time.Second)
	if got, want := r.firstFailure(backoffDir{due: due.Unix(), waits: 3}), due.Add(-6*time.Hour); !got.Equal(want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
