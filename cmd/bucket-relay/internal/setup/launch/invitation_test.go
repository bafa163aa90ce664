package launch

import (
	"strings"
	"testing"
)

// PowerShell saves redirected output as UTF-16.
func TestInputWithAByteOrderMarkIsDecoded(t *testing.T) {
	if got, err := ReadAtMost(t.Context(), strings.NewReader("\xff\xfe\x1c\x20a\x00"), 100); got != "\u201ca" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
