//go:build unix

package remote_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

type startFunc = func(testing.TB, string) *remotetest.Server

// runAll runs each test on a new server of each kind.
func runAll(t *testing.T, servers map[string]startFunc, tests map[string]func(*testing.T, *partner)) {
	t.Parallel()
	for server, start := range servers {
		for name, test := range tests {
			t.Run(server+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, newPartner(t, start(t, t.TempDir())))
			})
		}
	}
}

// TestSource is the conformance suite of remote.Source.
func TestSource(t *testing.T) {
	runAll(t, map[string]startFunc{
		"FakeS3": remotetest.FakeS3, "versitygw": remotetest.Versity,
		"FakeSFTP": remotetest.FakeSFTP, "OpenSSH": remotetest.OpenSSH, "ProFTPD": remotetest.ProFTPD,
	}, map[string]func(*testing.T, *partner){
		"lists the chosen directories":     listsTheChosenDirectories,
		"lists page by page":               listsPageByPage,
		"keeps odd names":                  keepsOddNames,
		"reads from any offset":            readsFromAnyOffset,
		"touches no other version":         touchesNoOtherVersion,
		"stays in its directory":           staysInItsDirectory,
		"moves without replacing":          movesWithoutReplacing,
		"returns the errors of the caller": returnsTheErrorsOfTheCaller,
		"survives a cut at every step":     survivesACutAtEveryStep,
		"reports a server that is blocked": reportsABlockedServer,
		"serves several callers at a time": servesSeveralCallers,
	})
}

// TestSourceOnAMailbox is the conformance suite for servers that hand out each file once.
func TestSourceOnAMailbox(t *testing.T) {
	runAll(t, map[string]startFunc{"withdrawn at the open": remotetest.WithdrawingSFTP, "removed after the read": remotetest.ConsumingSFTP},
		map[string]func(*testing.T, *partner){
			"lists the chosen directories":  listsTheChosenDirectories,
			"touches no other version":      touchesNoOtherVersion,
			"moves without replacing":       movesWithoutReplacing,
			"reads each file once":          readsEachFileOnce,
			"doubts a short file":           doubtsAShortFile,
			"admits the open after any cut": admitsTheOpenAfterAnyCut,
		})
}

func readsEachFileOnce(t *testing.T, p *partner) {
	for _, size := range []int{0, 1, 32 << 10, 40_000, 3<<20 + 5} {
		v := p.put("a", noise(size))
		p.wantContent(v, "", noise(size))
		_, err := p.read(v, "")
		if !errors.Is(err, remote.ErrGone) || errors.Is(err, remote.ErrOpened) {
			t.Errorf("the second read of %d bytes returns %v", size, err)
		}
	}
}

func doubtsAShortFile(t *testing.T, p *partner) {
	v := p.put("a", noise(200_000))
	f, err := os.OpenFile(filepath.Join(p.Dir, "a"), os.O_WRONLY, 0)
	must(t, err)
	err = p.source.Read(t.Context(), v, nil, writerFunc(func([]byte) error { return f.Truncate(100_000) }))
	wantIs(t, err, remote.ErrDoubtful)
	wantIs(t, err, remote.ErrOpened)
	must(t, f.Close())
}

// Each step has its own name, because the server may remove a file some time after the cut.
func admitsTheOpenAfterAnyCut(t *testing.T, p *partner) {
	content := noise(40 << 10)
	for step, wasCut := 1, true; wasCut; step++ {
		v := p.put(fmt.Sprint(step), content)
		var cut atomic.Bool
		p.Proxy.BreakAt(step, func() { cut.Store(true) })
		got, err := p.read(v, "")
		p.Proxy.BreakAt(0, nil)
		switch wasCut = cut.Load(); {
		case err == nil && got != content:
			t.Fatalf("step %d: the content differs", step)
		case err != nil:
			wantFailure(t, err, remote.Unreachable, allFiles, "unreachable")
			if !errors.Is(err, remote.ErrOpened) && (got != "" || p.Files(t)[v.Name] != content) {
				t.Fatalf("step %d: the error hides that the file was opened", step)
			}
		}
	}
}

// TestHungServer is the conformance suite for servers that keep the connection alive but do no work. Only the hung
// requests have a short timeout, so a slow machine cannot change the result.
func TestHungServer(t *testing.T) {
	t.Parallel()
	for server, start := range map[string]func(testing.TB, string, *atomic.Bool) *remotetest.Server{
		"FakeS3": remotetest.HangingS3, "FakeSFTP": remotetest.HangingSFTP,
	} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			var hung atomic.Bool
			p := newPartner(t, start(t, t.TempDir(), &hung))
			v := p.put("a", "x")
			hung.Store(true)
			p.S3.ProgressTimeout, p.SFTP.ProgressTimeout = 50*time.Millisecond, 50*time.Millisecond
			impatient, to := newPartner(t, p.Server), p.Open(t)
			_, listErr := impatient.list(nil)
			_, readErr := impatient.read(v, "")
			_, deliverErr := to.Deliver(t.Context(), &remote.File{
				Name: "b", Size: 1, Content: strings.NewReader("x"), Digests: [][32]byte{sha256.Sum256([]byte("x"))}, PartBytes: 1,
				Fingerprint: v.Fingerprint(), Saver: func(remote.Progress) error { return nil },
			})
			for _, err := range []error{
				listErr, readErr, impatient.source.Remove(t.Context(), v), impatient.source.Move(t.Context(), v, "done"), to.Check(t.Context()), deliverErr,
			} {
				wantFailure(t, err, remote.Unreachable, allFiles, "respon")
			}
		})
	}
}

func listsTheChosenDirectories(t *testing.T, p *partner) {
	p.wantListed(everywhere)
	for _, name := range []string{"a", "done/b", "done/deep/c", "sub/d", "sub/deep/e"} {
		p.Put(t, name, name)
	}
	must(t, os.Mkdir(filepath.Join(p.Dir, "empty"), 0o755))
	must(t, os.WriteFile(p.Dir+"-other", nil, 0o644))
	p.wantListed(nil, "a")
	p.wantListed(everywhere, "a", "done/b", "done/deep/c", "sub/d", "sub/deep/e")
	p.wantListed(func(dir string) bool { return dir != "done" }, "a", "sub/d", "sub/deep/e")
}

// On versitygw, the files have no ETag because they do not arrive through S3.
func listsPageByPage(t *testing.T, p *partner) {
	must(t, os.MkdirAll(p.Dir, 0o755))
	var names []string
	for i := range 1100 {
		names = append(names, fmt.Sprint("a+b ", i))
		must(t, os.WriteFile(filepath.Join(p.Dir, names[i]), []byte("x"), 0o644))
	}
	p.wantListed(nil, names...)
	v := p.mustList(nil)[names[0]].Version
	p.wantContent(v, "", "x")
	must(t, p.source.Remove(t.Context(), v))
}

func keepsOddNames(t *testing.T, p *partner) {
	for _, name := range []string{"a b+c.txt", "100%25 & <ü>?#=;", "tab\tand\nline", `back\slash`, " space ", "-rf", "[*]", "日本/語"} {
		v := p.put(name, name)
		p.wantContent(v, "", name)
		must(t, p.source.Move(t.Context(), v, "done"))
		must(t, p.source.Remove(t.Context(), p.mustList(everywhere)["done/"+name].Version))
	}
	p.wantFiles(nil)
}

func readsFromAnyOffset(t *testing.T, p *partner) {
	for _, size := range []int{0, 1, 32 << 10, 32<<10 + 1, 3<<20 + 5} {
		content := noise(size)
		v := p.put(fmt.Sprint(size), content)
		for _, offset := range []int{0, size / 3, max(size-1, 0), size} {
			p.wantContent(v, content[:offset], content)
		}
	}
}

func touchesNoOtherVersion(t *testing.T, p *partner) {
	old := p.put("a", "old")
	wantAll := func(want error) {
		t.Helper()
		for _, have := range []string{"", "o", "old"} {
			_, err := p.read(old, have)
			wantIs(t, err, want)
		}
		wantIs(t, p.source.Remove(t.Context(), old), want)
		wantIs(t, p.source.Move(t.Context(), old, "done"), want)
	}
	must(t, os.Remove(filepath.Join(p.Dir, "a")))
	p.Put(t, "a", "new")
	later := old.ModTime.Add(2 * time.Second)
	must(t, os.Chtimes(filepath.Join(p.Dir, "a"), later, later))
	wantAll(remote.ErrChanged)
	p.wantFiles(map[string]string{"a": "new"})

	must(t, p.source.Remove(t.Context(), p.mustList(nil)["a"].Version))
	wantAll(remote.ErrGone)
}

func staysInItsDirectory(t *testing.T, p *partner) {
	v := p.put("a", "x")
	if _, onlyReads := p.source.(localSource); !onlyReads {
		wantFailure(t, p.source.Move(t.Context(), v, "sub/.."), remote.Unsupported, allFiles, "--move-to")
	}
	v.Name = "../" + filepath.Base(p.Dir) + "/a"
	_, err := p.read(v, "")
	for _, err := range []error{err, p.source.Remove(t.Context(), v), p.source.Move(t.Context(), v, "done")} {
		wantFailure(t, err, remote.Rejected, oneFile, "component")
	}
}

func movesWithoutReplacing(t *testing.T, p *partner) {
	for _, content := range []string{"first", "second"} {
		must(t, p.source.Move(t.Context(), p.put("sub/a.csv", content), "done/2026"))
	}
	absolute := filepath.Join(p.Dir, "done")
	if p.S3.URL != "" {
		absolute = "/in/done/"
	}
	must(t, p.source.Move(t.Context(), p.put("b", "third"), absolute))
	p.wantFiles(map[string]string{"done/2026/sub/a.csv": "first", "done/2026/sub/a~2.csv": "second", "done/b": "third"})
}

func returnsTheErrorsOfTheCaller(t *testing.T, p *partner) {
	// These errors look like a response and like a broken connection.
	for _, own := range []error{&os.PathError{Err: os.ErrPermission}, io.ErrUnexpectedEOF} {
		for _, size := range []int{1, 1 << 20} {
			v := p.put(fmt.Sprint(size), noise(size))
			for _, err := range []error{
				p.source.Read(t.Context(), v, nil, writerFunc(func([]byte) error { return own })),
				p.source.List(t.Context(), nil, func([]remote.Entry) error { return own }),
			} {
				if !errors.Is(err, own) || remote.CauseOf(err) != "" {
					t.Errorf("got %v, want %v", err, own)
				}
			}
		}
	}
}

// The steps of a login are left out, because the tests of the destinations cut them.
func survivesACutAtEveryStep(t *testing.T, p *partner) {
	content := noise(40 << 10)
	for step, wasCut := 1, true; wasCut; step++ {
		dir := fmt.Sprint("done", step)
		v := p.put("a", content)
		cut := make(chan struct{})
		p.Proxy.BreakAt(step, func() { close(cut) })
		repeat := func(call func() error) {
			t.Helper()
			if err := call(); err != nil {
				wantFailure(t, err, remote.Unreachable, allFiles, "unreachable")
				must(t, call())
			}
		}
		repeat(func() error {
			entries, err := p.list(nil)
			if err == nil && !entries["a"].Same(v) {
				t.Fatalf("step %d: a complete listing has %v", step, entries)
			}
			return err
		})
		var have string
		repeat(func() (err error) {
			have, err = p.read(v, have)
			return err
		})
		repeat(func() error {
			if err := p.source.Move(t.Context(), v, dir); !errors.Is(err, remote.ErrGone) {
				return err
			}
			return nil
		})
		p.Proxy.BreakAt(0, nil)
		if have != content {
			t.Fatalf("step %d: the content differs", step)
		}
		p.wantFiles(map[string]string{dir + "/a": content})
		must(t, os.RemoveAll(filepath.Join(p.Dir, dir)))
		select {
		case <-cut:
		default:
			wasCut = false
		}
	}
}

func reportsABlockedServer(t *testing.T, p *partner) {
	v := p.put("a", "x")
	p.Proxy.Down.Store(true)
	_, listErr := p.list(nil)
	_, readErr := p.read(v, "")
	for _, err := range []error{listErr, readErr, p.source.Remove(t.Context(), v)} {
		wantFailure(t, err, remote.Unreachable, allFiles, p.Proxy.Address)
	}
	p.Proxy.Down.Store(false)
	p.wantListed(nil, "a")
	must(t, os.RemoveAll(p.Root))
	_, err := p.list(nil)
	wantFailure(t, err, remote.Missing, allFiles, "correct the URL")
}

func servesSeveralCallers(t *testing.T, p *partner) {
	want := map[string]string{}
	for i := range 6 {
		p.Put(t, fmt.Sprint(i), fmt.Sprint(i))
		want[fmt.Sprint("new/done/", i)] = fmt.Sprint(i)
	}
	var wg sync.WaitGroup
	for name, e := range p.mustList(nil) {
		wg.Go(func() {
			p.wantContent(e.Version, "", name)
			wantIs(t, p.source.Move(t.Context(), e.Version, "new/done"), nil)
		})
	}
	wg.Wait()
	p.wantFiles(want)
}
