package httpapi

import (
	"strings"
	"testing"
	"testing/iotest"
)

func TestEscapedCopyKeepsSplitCharacters(t *testing.T) {
	var got strings.Builder
	copyEscaped(&got, iotest.OneByteReader(strings.NewReader("ä日𝄞\u009b\n\xe6")))
	if want := "ä日𝄞\\u009b\n\\xe6"; got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}
