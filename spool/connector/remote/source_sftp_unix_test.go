//go:build unix

package remote_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func TestSFTPSource(t *testing.T) {
	runAll(t, map[string]startFunc{"FakeSFTP": remotetest.FakeSFTP, "OpenSSH": remotetest.OpenSSH, "ProFTPD": remotetest.ProFTPD},
		map[string]func(*testing.T, *partner){
			"follows no link":                      followsNoLink,
			"notices a change during the download": noticesAChangeDuringTheDownload,
			"replaces a stale connection":          replacesAStaleConnection,
			"limits the depth":                     limitsTheDepth,
		})
}

func TestSFTPMoveDoesNotFollowALinkIntoTheSource(t *testing.T) {
	p := newPartner(t, remotetest.OpenSSH(t, t.TempDir()))
	v := p.put("a", "x")
	must(t, os.Symlink(".", filepath.Join(p.Dir, "link")))
	p.mustList(everywhere)
	for _, dir := range []string{"link", "link/done"} {
		if err := p.source.Move(t.Context(), v, dir); remote.CauseOf(err) != remote.Unsupported {
			t.Errorf("%s: got %v", dir, err)
		}
	}
	must(t, p.source.Move(t.Context(), v, "done"))
}

func followsNoLink(t *testing.T, p *partner) {
	v := p.put("a", "x")
	p.Put(t, "sub/b", "x")
	must(t, os.Symlink("a", filepath.Join(p.Dir, "link")))
	must(t, os.Symlink("sub", filepath.Join(p.Dir, "dirlink")))
	must(t, syscall.Mkfifo(filepath.Join(p.Dir, "pipe"), 0o644))
	p.wantListed(everywhere, "a", "sub/b", "link", "dirlink", "pipe")
	for name, text := range map[string]string{"link": "symbolic link", "dirlink": "symbolic link", "pipe": "not a regular file"} {
		e := p.mustList(nil)[name]
		if e.Kind != remote.Irregular {
			t.Fatalf("%s has the kind %d", name, e.Kind)
		}
		wantFailure(t, e.Problem, remote.Rejected, oneFile, text)
		v.Name = name // as if the partner had replaced a listed file
		_, err := p.read(v, "")
		wantIs(t, err, remote.ErrGone)
		wantIs(t, p.source.Remove(t.Context(), v), remote.ErrGone)
	}
	p.SFTP.URL += "/dirlink" // the operator may name a link
	p = newPartner(t, p.Server)
	p.wantContent(p.mustList(nil)["b"].Version, "", "x")
}

func noticesAChangeDuringTheDownload(t *testing.T, p *partner) {
	path := filepath.Join(p.Dir, "a")
	touch := func() error { return os.Chtimes(path, time.Time{}, time.Unix(1e9, 0)) }
	replace := func(content string) error { // as a mailbox shows its next message
		return errors.Join(os.Remove(path), os.WriteFile(path, []byte(content), 0o644), touch())
	}
	for size, emptied := range map[int]error{10: nil, 200_000: remote.ErrChanged} { // the small file is whole before the change
		other := strings.Repeat("x", size)
		for name, c := range map[string]struct {
			change func() error
			want   error
		}{
			"grown":                       {func() error { return os.Truncate(path, 300_000) }, remote.ErrChanged},
			"shrunk":                      {func() error { return os.Truncate(path, 1) }, remote.ErrChanged},
			"emptied":                     {func() error { return os.Truncate(path, 0) }, emptied},
			"rewritten":                   {func() error { return errors.Join(os.WriteFile(path, []byte(other), 0o644), touch()) }, remote.ErrChanged},
			"touched":                     {touch, nil},
			"removed":                     {func() error { return os.Remove(path) }, nil},
			"replaced with the same size": {func() error { return replace(other) }, nil},
			"replaced with a longer file": {func() error { return replace(other + "x") }, nil},
		} {
			var got strings.Builder
			change := sync.OnceValue(c.change)
			err := p.source.Read(t.Context(), p.put("a", noise(size)), nil, io.MultiWriter(&got, writerFunc(func([]byte) error { return change() })))
			if !errors.Is(err, c.want) || errors.Is(err, remote.ErrOpened) || err == nil && got.String() != noise(size) {
				t.Errorf("%d bytes, %s: got %d bytes and %v, want %v", size, name, got.Len(), err, c.want)
			}
		}
	}
}

func replacesAStaleConnection(t *testing.T, p *partner) {
	p.put("a", "x")
	p.Proxy.BreakAt(1, func() {})
	p.wantListed(nil, "a")
}

func limitsTheDepth(t *testing.T, p *partner) {
	p.Put(t, strings.Repeat("d/", 70)+"a", "x")
	entries, err := p.list(everywhere)
	wantIs(t, err, remote.ErrPartial)
	wantFailure(t, entries[strings.Repeat("d/", 64)+"d"].Problem, remote.Rejected, oneFile, "levels deep")
}

// denying is a FakeSFTP that rejects some methods for names that contain a text.
func denying(text string, methods ...string) startFunc {
	return func(t testing.TB, root string) *remotetest.Server {
		return remotetest.FakeSFTPWith(t, root, remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
			if strings.Contains(r.Filepath, text) && strings.Contains(strings.Join(methods, " "), r.Method) {
				return remotetest.SFTPDenied
			}
			return nil
		}})
	}
}

func TestSFTPSourceWithAReadOnlyAccount(t *testing.T) {
	runAll(t, map[string]startFunc{
		"FakeSFTP": denying("/", "Put", "Remove", "Rmdir", "Rename", "Mkdir"),
		"OpenSSH": func(t testing.TB, root string) *remotetest.Server {
			return remotetest.OpenSSHWith(t, root, "ForceCommand internal-sftp -R")
		},
		"ProFTPD": func(t testing.TB, root string) *remotetest.Server {
			return remotetest.ProFTPDWith(t, root, "<Limit WRITE>\nDenyAll\n</Limit>")
		},
	}, map[string]func(*testing.T, *partner){"reads": func(t *testing.T, p *partner) {
		v := p.put("a", "x")
		p.wantContent(v, "", "x")
		wantFailure(t, p.source.Remove(t.Context(), v), remote.Denied, oneFile, "permission to remove")
		wantFailure(t, p.source.Move(t.Context(), v, "done"), remote.Denied, oneFile, "permission to create")
		p.wantFiles(map[string]string{"a": "x"})
	}})
}

func TestSFTPSourceWithForbiddenNames(t *testing.T) {
	runAll(t, map[string]startFunc{
		"FakeSFTP": denying("secret", "List", "Get"),
		"ProFTPD": func(t testing.TB, root string) *remotetest.Server {
			return remotetest.ProFTPDWith(t, root, "<Directory "+root+"/drop/secret>\n<Limit OPENDIR>\nDenyAll\n</Limit>\n</Directory>\n"+
				"<Directory "+root+"/drop/secret.txt>\n<Limit READ>\nDenyAll\n</Limit>\n</Directory>")
		},
	}, map[string]func(*testing.T, *partner){"continues": func(t *testing.T, p *partner) {
		for _, name := range []string{"secret/a", "secret.txt", "then/b"} {
			p.Put(t, name, "x")
		}
		entries, err := p.list(everywhere)
		wantIs(t, err, remote.ErrPartial)
		if len(entries) != 3 || entries["secret"].Kind != remote.Unlisted {
			t.Fatalf("listed %v", entries)
		}
		wantFailure(t, entries["secret"].Problem, remote.Denied, oneFile, "permission to list")
		_, err = p.read(entries["secret.txt"].Version, "")
		wantFailure(t, err, remote.Denied, oneFile, "permission to read")
		p.wantContent(entries["then/b"].Version, "", "x")

		p.SFTP.URL += "/secret"
		_, err = newPartner(t, p.Server).list(nil)
		wantFailure(t, err, remote.Denied, allFiles, "permission to list")
	}})
}

// serving returns a partner whose file a is listed with the given content, and is read from another reader.
func serving(t *testing.T, listed string, sent io.ReaderAt) (*partner, remote.Version) {
	t.Parallel()
	p := newPartner(t, remotetest.FakeSFTPWith(t, t.TempDir(), remotetest.SFTPOptions{Content: sent}))
	return p, p.put("a", listed)
}

type readerFunc func([]byte, int64) (int, error)

func (f readerFunc) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

func TestSFTPSourceCompletesShortReads(t *testing.T) {
	content := noise(200_000)
	p, v := serving(t, content, readerFunc(func(p []byte, offset int64) (int, error) {
		return strings.NewReader(content).ReadAt(p[:min(len(p), 10_000)], offset)
	}))
	p.wantContent(v, "", content)
}

func TestSFTPSourceAcceptsMoreBytesThanListedButNotFewer(t *testing.T) {
	for _, c := range []struct{ listed, sent int }{{0, 1}, {0, 1 << 17}, {5, 4}, {5, 0}, {1 << 16, 1<<16 + 1}, {1 << 16, 1 << 15}} {
		t.Run(fmt.Sprint(c.listed, "-", c.sent), func(t *testing.T) {
			p, v := serving(t, noise(c.listed), bytes.NewReader(make([]byte, c.sent)))
			have := ""
			if c.sent > c.listed {
				p.wantContent(v, "", string(make([]byte, c.sent)))
				have = "\x00" // nothing shows that the server has continued the same content
			}
			_, err := p.read(v, have)
			wantIs(t, err, remote.ErrDoubtful) // although the name is unchanged
		})
	}
}

// After the first packet, the server holds back its responses until it has seen further requests, as a distant link does.
func TestSFTPSourceKeepsReadsInFlight(t *testing.T) {
	content, enough := noise(1<<20), make(chan struct{})
	var requests atomic.Int32
	p, v := serving(t, content, readerFunc(func(p []byte, offset int64) (int, error) {
		if offset > 0 {
			if requests.Add(1) == 8 { // the number of the server's workers
				close(enough)
			}
			<-enough
		}
		return strings.NewReader(content).ReadAt(p, offset)
	}))
	p.wantContent(v, "", content)
}
