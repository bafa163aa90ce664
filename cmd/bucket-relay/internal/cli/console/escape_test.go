package console

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
)

func TestEscaping(t *testing.T) {
	for text, want := range map[string]string{
		"plain\ttext\n": "plain\ttext\n", "日本語\u3000\u200f\ufffd": "日本語\u3000\u200f\ufffd",
		"ä\x1b[2J\r\a": `ä\x1b[2J\x0d\x07`, "\u009b\x7f\u202e": `\u009b\u007f\u202e`, "\x9b\xff": `\x9b\xff`,
	} {
		var got strings.Builder
		if n, err := io.WriteString(Escaping(&got), text); n != len(text) || err != nil || got.String() != want {
			t.Errorf("%q: wrote %q, %d, %v", text, got.String(), n, err)
		}
		got.Reset()
		if _, err := io.WriteString(Raw(Escaping(&got)), text); err != nil || got.String() != text {
			t.Errorf("%q: wrote %q raw, %v", text, got.String(), err)
		}
	}
}

func TestEscapingCRLFKeepsOnlyLineEnds(t *testing.T) {
	var got strings.Builder
	if _, err := io.WriteString(EscapingCRLF(Escaping(&got)), "a\rb\x1b\r\r\nc\r"); err != nil || got.String() != `a\x0db\x1b\x0d`+"\r\n"+`c\x0d` {
		t.Errorf("wrote %q, %v", got.String(), err)
	}
}

func TestEscapingKeepsJSON(t *testing.T) {
	const text = "\x1b\x7f\\\u009b\u202e\r"
	var out strings.Builder
	if err := json.NewEncoder(Escaping(&out)).Encode(text); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got != text {
		t.Errorf("%s is %q, %v", out.String(), got, err)
	}
}

func TestPrintableKeepsLetters(t *testing.T) {
	if got := Printable("請求書\u200e.pdf"); got != `請求書\u200e.pdf` {
		t.Errorf("got %s", got)
	}
}
