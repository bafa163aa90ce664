package each

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

func TestUnsafeNameIsADeadLetterAtOnce(t *testing.T) {
	end := commandResult{err: command.ErrUnsafeName}
	if classify(end) != verdictRejected || codeOf(end) != "unsafe-name" {
		t.Errorf("verdict %d with code %s", classify(end), codeOf(end))
	}
}
