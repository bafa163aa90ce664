//go:build unix

package remote_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// partner is a server and a Source for its directory.
type partner struct {
	*remotetest.Server
	t      *testing.T
	source remote.Source
}

func newPartner(t *testing.T, s *remotetest.Server) *partner {
	return &partner{s, t, s.OpenSource(t)}
}

func everywhere(string) bool { return true }

func (p *partner) list(enter func(string) bool) (map[string]remote.Entry, error) {
	entries := map[string]remote.Entry{}
	return entries, p.source.List(p.t.Context(), enter, func(page []remote.Entry) error {
		if len(page) > 1000 {
			p.t.Errorf("a page has %d entries", len(page))
		}
		for _, e := range page {
			entries[e.Name] = e
		}
		return nil
	})
}

func (p *partner) mustList(enter func(string) bool) map[string]remote.Entry {
	p.t.Helper()
	entries, err := p.list(enter)
	must(p.t, err)
	return entries
}

func (p *partner) wantListed(enter func(string) bool, want ...string) {
	p.t.Helper()
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(p.mustList(enter))); !slices.Equal(got, want) {
		p.t.Errorf("listed %q, want %q", got, want)
	}
}

// put stores a file and returns its version as it is listed.
func (p *partner) put(name, content string) remote.Version {
	p.t.Helper()
	p.Put(p.t, name, content)
	return p.mustList(everywhere)[name].Version
}

// read returns have together with the bytes that Read adds.
func (p *partner) read(v remote.Version, have string) (string, error) {
	out := bytes.NewBufferString(have)
	err := p.source.Read(p.t.Context(), v, io.NewSectionReader(strings.NewReader(have), 0, int64(len(have))), out)
	return out.String(), err
}

func (p *partner) wantContent(v remote.Version, have, want string) {
	p.t.Helper()
	if got, err := p.read(v, have); err != nil || got != want {
		p.t.Errorf("%q from offset %d: got %d bytes and %v, want the %d bytes of the file", v.Name, len(have), len(got), err, len(want))
	}
}

func (p *partner) wantFiles(want map[string]string) {
	p.t.Helper()
	if got := p.Files(p.t); !maps.Equal(got, want) {
		p.t.Errorf("the server has %q, want %q", got, want)
	}
}

// writerFunc lets a test act during a download.
type writerFunc func([]byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

func noise(n int) string {
	content := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(content) // never fails
	return string(content)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// The scopes of a failure.
const (
	oneFile  = true
	allFiles = false
)

// wantFailure also checks that the text names no flag of `each`.
func wantFailure(t *testing.T, err error, cause remote.Cause, scope bool, text string) {
	t.Helper()
	f, ok := errors.AsType[*remote.Failure](err)
	if !ok || f.Cause != cause || f.ConcernsFile() != scope || !strings.Contains(f.Error(), text) {
		t.Fatalf("got %#v, want the cause %s with %q (concerns one file: %t)", err, cause, text, scope)
	}
	for _, flag := range []string{"--to", "--in-place", "--overwrite", "--sse", "--storage-class", "--probe-name"} {
		if strings.Contains(f.Error(), flag) {
			t.Errorf("%q names %s", f, flag)
		}
	}
}
