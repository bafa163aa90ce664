package main

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

func TestReloadPromptsBeforeALockout(t *testing.T) {
	t.Setenv("TERM", "xterm")
	const site, token = `"sites":[{"name":"shop-1","state":"approved"}]`, `"tokens":[{"id":"t1","scopes":["read"]}]`
	for _, c := range []struct {
		lockout, choices, typed string
		code, requests          int
	}{
		{site, "[y/N]", "y", 0, 2}, {site, "[y/N]", "", 2, 1}, {token, "[Y/n]", "", 0, 2}, {token, "[Y/n]", "n", 2, 1},
	} {
		f := newFakeNode(t, map[string][]string{"POST /v1/reload": {`{"cancelled":true,"lockout":{` + c.lockout + `}}`, `{}`}})
		user, command := openTerminal(t)
		if _, err := user.WriteString(c.typed + "\n"); err != nil {
			t.Fatal(err)
		}
		if code := run(t.Context(), []string{"reload", "--addr", f.url}, streams{command, io.Discard, command}); code != c.code || len(f.changes()) != c.requests {
			t.Fatalf("%+v: exit code %d after %q", c, code, f.requests)
		}
		if shown, err := bufio.NewReader(user).ReadString(']'); !strings.HasSuffix(shown, "Continue? "+c.choices) {
			t.Errorf("%+v: the prompt is %q, %v", c, shown, err)
		}
	}
}
