//go:build unix

package remote_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func fakeWith(options remotetest.SFTPOptions) startFunc {
	return func(t testing.TB, root string) *remotetest.Server { return remotetest.FakeSFTPWith(t, root, options) }
}

func quirky(t *testing.T, options remotetest.SFTPOptions) *partner {
	t.Parallel()
	return newPartner(t, remotetest.FakeSFTPWith(t, t.TempDir(), options))
}

// described is a file with a size and a time of the server's choice.
type described struct {
	fs.FileInfo
	size    int64
	modTime time.Time
}

func (d described) Size() int64        { return d.size }
func (d described) ModTime() time.Time { return d.modTime }

// describing is a server that changes the regular files in its responses to some methods.
func describing(change func(*described), methods ...string) startFunc {
	return fakeWith(remotetest.SFTPOptions{Entries: func(r *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
		for i, st := range entries {
			if d := (described{st, st.Size(), st.ModTime()}); st.Mode().IsRegular() && slices.Contains(methods, r.Method) {
				change(&d)
				entries[i] = d
			}
		}
		return entries
	}})
}

func withoutStat(status error) startFunc {
	return fakeWith(remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Stat" || r.Method == "Lstat" {
			return status
		}
		return nil
	}})
}

func TestSFTPSourceWhoseListingAndStatDisagree(t *testing.T) {
	var clock atomic.Int64
	empty := func(d *described) { d.size = 0 }
	runAll(t, map[string]startFunc{
		"listed size 0":     describing(empty, "List"),
		"stat size 0":       describing(empty, "Stat", "Lstat"),
		"every size 0":      describing(empty, "List", "Stat", "Lstat"),
		"larger in listing": describing(func(d *described) { d.size *= 2 }, "List"),
		"larger in stat":    describing(func(d *described) { d.size *= 2 }, "Stat", "Lstat"),
		"local time":        describing(func(d *described) { d.modTime = d.modTime.Add(time.Hour) }, "List"),
		"whole minutes":     describing(func(d *described) { d.modTime = d.modTime.Truncate(time.Minute) }, "List"),
		"current time":      describing(func(d *described) { d.modTime = time.Unix(clock.Add(1), 0) }, "Stat", "Lstat"),
		"stat denied":       withoutStat(remotetest.SFTPDenied),
		"stat finds none":   withoutStat(remotetest.SFTPNoSuchFile),
	}, map[string]func(*testing.T, *partner){
		"moves without replacing": movesWithoutReplacing,
		"reads and removes": func(t *testing.T, p *partner) {
			for _, size := range []int{0, 5, 100_000} {
				v := p.put("a", noise(size))
				p.wantContent(v, "", noise(size))
				must(t, p.source.Remove(t.Context(), v))
			}
			p.wantFiles(nil)
		},
		"keeps a newer version": func(t *testing.T, p *partner) {
			old := p.put("a", "old")
			p.wantContent(old, "", "old")
			p.Put(t, "a", "new")
			must(t, os.Chtimes(filepath.Join(p.Dir, "a"), time.Time{}, old.ModTime.Add(5*time.Hour)))
			for _, source := range []remote.Source{p.source, p.OpenSource(t)} {
				wantIs(t, source.Remove(t.Context(), old), remote.ErrChanged)
				wantIs(t, source.Move(t.Context(), old, "done"), remote.ErrChanged)
			}
			p.wantFiles(map[string]string{"a": "new"})
		},
	})
}

func TestSFTPSourceListsOnceForFilesThatDisagreeAlike(t *testing.T) {
	var listings atomic.Int32
	p := quirky(t, remotetest.SFTPOptions{Entries: func(r *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
		if r.Method == "List" {
			listings.Add(1)
			for i, st := range entries {
				entries[i] = described{st, 0, st.ModTime()}
			}
		}
		return entries
	}})
	for i := range 5 {
		p.Put(t, fmt.Sprint(i), fmt.Sprint(i))
	}
	for name, e := range p.mustList(nil) {
		p.wantContent(e.Version, "", name)
		must(t, p.source.Remove(t.Context(), e.Version))
	}
	if listings.Load() != 2 {
		t.Errorf("the directory was listed %d times", listings.Load())
	}
}

func TestSFTPSourceKeepsAFileThatChangesBehindACachedListing(t *testing.T) {
	t.Parallel()
	p := newPartner(t, describing(func(d *described) { d.size, d.modTime = 3, time.Unix(1e9, 0) }, "List")(t, t.TempDir()))
	v := p.put("a", "old")
	p.wantContent(v, "", "old")
	p.Put(t, "a", "newer")
	wantIs(t, p.source.Remove(t.Context(), v), remote.ErrChanged)
}

func TestSFTPSourceSendsOnlyOrderedReadsWhileAFileIsOpen(t *testing.T) {
	var mu sync.Mutex
	var packets []remotetest.SFTPPacket
	p := quirky(t, remotetest.SFTPOptions{Packet: func(packet remotetest.SFTPPacket) bool {
		mu.Lock()
		defer mu.Unlock()
		packets = append(packets, packet)
		return true
	}})
	const size = 3<<20 + 5
	p.wantContent(p.put("a", noise(size)), "", noise(size))
	want := []remotetest.SFTPPacket{{Type: remotetest.SFTPOpen}}
	for offset := int64(0); offset < size; offset += 32 << 10 {
		want = append(want, remotetest.SFTPPacket{Type: remotetest.SFTPRead, Offset: offset})
	}
	want = append(want, []remotetest.SFTPPacket{{Type: remotetest.SFTPRead, Offset: size}, {Type: remotetest.SFTPFstat}, {Type: remotetest.SFTPClose}}...)
	mu.Lock()
	defer mu.Unlock()
	if got := packets[slices.Index(packets, want[0]):]; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The workers of the fake server take concurrent requests in any order, so it also rejects some of those.
func TestSFTPSourceReadsAStream(t *testing.T) {
	var mu sync.Mutex
	var position int64
	content := noise(1 << 20)
	p, v := serving(t, content, readerFunc(func(p []byte, offset int64) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		if offset != position || offset == int64(len(content)) {
			return 0, remotetest.SFTPFailure
		}
		n, err := strings.NewReader(content).ReadAt(p, offset)
		position += int64(n)
		return n, err
	}))
	p.wantContent(v, content[:50_000], content)
}

// readOnce is content that ends at once if it is read again.
type readOnce struct {
	content string
	isSpent atomic.Bool
}

func (r *readOnce) ReadAt(p []byte, offset int64) (int, error) {
	if r.isSpent.Swap(true) {
		return 0, io.EOF
	}
	return strings.NewReader(r.content).ReadAt(p, offset)
}

// The mailbox lists a message with the size 0, and keeps the name after the download with other attributes.
func TestSFTPSourceKeepsContentThatCannotBeReadAgain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*described)
		want   error
	}{
		"same attributes": {func(*described) {}, nil},
		"later time":      {func(d *described) { d.modTime = d.modTime.Add(time.Second) }, remote.ErrDoubtful},
		"real size":       {func(d *described) { d.size = 7 }, remote.ErrDoubtful},
	} {
		t.Run(name, func(t *testing.T) {
			message := &readOnce{content: "message"}
			p := quirky(t, remotetest.SFTPOptions{Content: message, Entries: func(_ *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
				if !message.isSpent.Load() {
					return entries
				}
				d := described{entries[0], 0, entries[0].ModTime()}
				c.change(&d)
				return []fs.FileInfo{d}
			}})
			if got, err := p.read(p.put("a", ""), ""); got != message.content || !errors.Is(err, c.want) {
				t.Errorf("got %q and %v, want %v", got, err, c.want)
			}
		})
	}
}

func TestSFTPSourceDoesNotCloseAFileThatItCouldNotStore(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{Packet: func(packet remotetest.SFTPPacket) bool {
		if packet.Type == remotetest.SFTPClose {
			t.Error("the server could count the file as collected")
		}
		return true
	}})
	p.Put(t, "a", "x")
	st, err := os.Stat(filepath.Join(p.Dir, "a")) // a listing would close its directory
	must(t, err)
	v := remote.Version{Name: "a", Size: 1, ModTime: st.ModTime()}
	err = p.source.Read(t.Context(), v, nil, writerFunc(func([]byte) error { return syscall.ENOSPC }))
	wantIs(t, err, syscall.ENOSPC)
	wantIs(t, err, remote.ErrOpened)
}

// onlyHandle is the content of a server that allows one open file.
type onlyHandle struct {
	isOpen  atomic.Bool
	refused chan struct{} // closed at the first refusal, for which the first read waits
}

func (h *onlyHandle) ReadAt(p []byte, offset int64) (int, error) {
	<-h.refused
	return strings.NewReader("x").ReadAt(p, offset)
}

func (h *onlyHandle) Close() error {
	h.isOpen.Store(false)
	return nil
}

func TestSFTPSourceWithOneHandleForAllConnections(t *testing.T) {
	h := &onlyHandle{refused: make(chan struct{})}
	refuse := sync.OnceFunc(func() { close(h.refused) })
	p := quirky(t, remotetest.SFTPOptions{Content: h, Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Get" && h.isOpen.Swap(true) {
			refuse()
			return remotetest.SFTPFailure
		}
		return nil
	}})
	var wg sync.WaitGroup
	for _, v := range []remote.Version{p.put("a", "x"), p.put("b", "x"), p.put("c", "x")} {
		wg.Go(func() { p.wantContent(v, "", "x") })
	}
	wg.Wait()
}

// The mailbox lists all its messages under the name a, and hands out the first. The last two look the same.
func TestSFTPSourceGetsEachMessageOfAQueue(t *testing.T) {
	messages := []string{"first", "the second", "no. 3", "no. 4"}
	var queue atomic.Pointer[[]fs.FileInfo]
	p := quirky(t, remotetest.SFTPOptions{ReadOnce: remotetest.WithdrawAtOpen, Entries: func(r *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
		if r.Method == "List" {
			return slices.Clone(*queue.Load())
		}
		return entries
	}})
	path, modTime := filepath.Join(p.Dir, "a"), time.Unix(1e9, 0)
	var previous remote.Version
	for i, content := range messages {
		p.Put(t, "a", content)
		must(t, os.Chtimes(path, modTime, modTime))
		st, err := os.Stat(path)
		must(t, err)
		var listed []fs.FileInfo
		for _, m := range slices.Backward(messages[i:]) {
			listed = append(listed, described{st, int64(len(m)), modTime})
		}
		queue.Store(&listed)
		v := p.mustList(nil)["a"].Version
		if v.Same(previous) || v.Size != int64(len(content)) {
			t.Fatalf("message %d is listed as %v after %v", i, v, previous)
		}
		if i > 0 {
			wantIs(t, p.source.Remove(t.Context(), previous), remote.ErrChanged)
		}
		p.wantContent(v, "", content)
		previous = v
	}
}

func TestSFTPSourceTellsQueuedMessagesOfDifferentTimesApart(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{Entries: func(_ *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
		return slices.Repeat(entries, 2)
	}})
	first := p.put("a", "x")
	must(t, os.Chtimes(filepath.Join(p.Dir, "a"), time.Time{}, time.Unix(1e9, 0)))
	if second := p.mustList(nil)["a"].Version; first.ETag == "" || second.SameContent(first) {
		t.Errorf("the messages are listed as %v and %v", first, second)
	}
}

func TestSFTPSourceNamesAFileThatIsMissingAtTheOpen(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method != "Get" {
			return nil
		}
		if strings.HasSuffix(r.Filepath, "gone") {
			wantIs(t, os.Remove(r.Filepath), nil)
		}
		return remotetest.SFTPNoSuchFile
	}})
	_, err := p.read(p.put("gone", "x"), "")
	wantIs(t, err, remote.ErrGone)
	_, err = p.read(p.put("listed", "x"), "")
	wantFailure(t, err, remote.Conflict, oneFile, "missing when it is opened")
}

func TestSFTPMoveOnAServerThatIgnoresCase(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		r.Filepath, r.Target = strings.Replace(r.Filepath, "/DROP", "/drop", 1), strings.Replace(r.Target, "/DROP", "/drop", 1)
		return nil
	}})
	wantFailure(t, p.source.Move(t.Context(), p.put("a", "x"), "../DROP"), remote.Unsupported, allFiles, "--move-to")
	if entries, err := os.ReadDir(p.Dir); err != nil || len(entries) != 1 || entries[0].Name() != "a" {
		t.Errorf("the server has %v, %v", entries, err)
	}
}

func TestSFTPMoveOnAServerThatDistinguishesCase(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error { // whatever the local file system does
		r.Filepath, r.Target = strings.Replace(r.Filepath, "/DROP", "/drop/other", 1), strings.Replace(r.Target, "/DROP", "/drop/other", 1)
		return nil
	}})
	p.Put(t, "other/b", "y")
	must(t, p.source.Move(t.Context(), p.put("a", "x"), "../DROP"))
	p.wantFiles(map[string]string{"other/a": "x", "other/b": "y"})
}

func TestSFTPSourceReportsAnUnsearchableDirectory(t *testing.T) {
	runAll(t, map[string]startFunc{
		"OpenSSH": func(t testing.TB, root string) *remotetest.Server {
			if os.Geteuid() != 0 {
				return remotetest.OpenSSH(t, root)
			}
			return remotetest.OpenSSHWith(t, root, "ForceCommand setpriv --bounding-set -dac_override,-dac_read_search /usr/lib/openssh/sftp-server")
		},
		"FakeSFTP": func(t testing.TB, root string) *remotetest.Server {
			var lstats atomic.Int32 // the library removes "/." from a path, so only the order tells the requests apart
			return remotetest.FakeSFTPWith(t, root, remotetest.SFTPOptions{
				Request: func(r *remotetest.SFTPRequest) error {
					if r.Method == "Lstat" && strings.Contains(r.Filepath, "/locked") && lstats.Add(1)%3 != 0 {
						return remotetest.SFTPDenied
					}
					if r.Method == "List" && strings.HasSuffix(r.Filepath, "/locked") { // only root can list the real directory
						r.Filepath = filepath.Join(filepath.Dir(r.Filepath), "empty")
					}
					return nil
				},
			})
		},
	}, map[string]func(*testing.T, *partner){"at any level": func(t *testing.T, p *partner) {
		p.Put(t, "locked/a", "x")
		must(t, os.Mkdir(filepath.Join(p.Dir, "empty"), 0o755))
		must(t, os.Chmod(filepath.Join(p.Dir, "locked"), 0o644))
		t.Cleanup(func() { must(t, os.Chmod(filepath.Join(p.Dir, "locked"), 0o755)) })
		entries, err := p.list(everywhere)
		if wantIs(t, err, remote.ErrPartial); len(entries) != 1 {
			t.Fatalf("listed %v", entries)
		}
		wantFailure(t, entries["locked"].Problem, remote.Denied, oneFile, "search permission")
		p.SFTP.URL += "/locked"
		_, err = newPartner(t, p.Server).list(nil)
		wantFailure(t, err, remote.Denied, allFiles, "search permission")
	}})
}

func TestSFTPSourceWithoutStatListsAnEmptyDirectory(t *testing.T) {
	t.Parallel()
	newPartner(t, withoutStat(remotetest.SFTPDenied)(t, t.TempDir())).wantListed(nil)
}

// wantLogin checks whether a refused login is repeated soon.
func (p *partner) wantLogin(isRepeatedSoon bool) {
	p.t.Helper()
	_, err := p.list(nil)
	if f, ok := errors.AsType[*remote.Failure](err); !ok || f.Cause.IsTransient() != isRepeatedSoon || (f.CredentialsChanged == nil) != isRepeatedSoon {
		p.t.Errorf("got %#v", err)
	}
}

func TestSFTPTellsALoginLimitFromWrongCredentials(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		greeting, refusal string
		isLimit           bool
	}{
		{"", "Sorry, the maximum number of clients (1) for this user are already connected.", true},
		{"", "Maximum connections for host/user reached", true},
		{"", "Too many concurrent sessions", true},
		{"", "Too many authentication failures", false},
		{"", "Too many failed logins", false},
		{"", "Maximum login attempts exceeded", false},
		{"The maximum number of connections is 5.", "", false},
	} {
		newPartner(t, remotetest.FakeSFTPWith(t, t.TempDir(), remotetest.SFTPOptions{SSH: func(config *ssh.ServerConfig) {
			config.BannerCallback = func(ssh.ConnMetadata) string { return c.greeting }
			config.PublicKeyCallback = func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) {
				return nil, &ssh.BannerError{Err: errors.New("rejected"), Message: c.refusal}
			}
		}})).wantLogin(c.isLimit)
	}
}

// The partner writes between the last comparison by name and the removal.
func TestSFTPSourceKeepsAFileThatChangesDuringItsRemoval(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		hasStat bool
	}{"grown": {"first and second half", true}, "same size": {"other half", true}, "grown, without stat": {"first and second half", false}} {
		t.Run(name, func(t *testing.T) {
			p := quirky(t, remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
				if !c.hasStat && strings.HasSuffix(strings.ToLower(r.Method), "stat") {
					return remotetest.SFTPDenied
				}
				if filepath.Base(r.Filepath) != "a" || r.Method != "Rename" && r.Method != "Remove" {
					return nil
				}
				return errors.Join(os.WriteFile(r.Filepath, []byte(c.content), 0o644), os.Chtimes(r.Filepath, time.Time{}, time.Unix(1e9, 0)))
			}})
			must(t, p.source.Remove(t.Context(), p.put("earlier", "x")))
			wantIs(t, p.source.Remove(t.Context(), p.put("a", "first half")), remote.ErrChanged)
			p.wantFiles(map[string]string{"a": c.content})
		})
	}
}

func TestSFTPSourceRemovesWithoutTheRightToRename(t *testing.T) {
	t.Parallel()
	p := newPartner(t, denying("/", "Rename")(t, t.TempDir()))
	must(t, p.source.Remove(t.Context(), p.put("a", "x")))
	p.wantFiles(nil)
}

func TestSFTPSourceWithoutTheRightToRemoveLeavesTheName(t *testing.T) {
	t.Parallel()
	p := newPartner(t, denying("/", "Remove", "Rmdir")(t, t.TempDir()))
	wantFailure(t, p.source.Remove(t.Context(), p.put("a", "x")), remote.Denied, oneFile, "permission to remove")
	p.wantFiles(map[string]string{"a": "x"})
}

func TestSFTPSourceRestoresWhatAnInterruptedRemovalHasLeft(t *testing.T) {
	p := quirky(t, remotetest.SFTPOptions{})
	p.Put(t, "a.csv.0123456789abcdef.removing.tmp", "old a")
	p.Put(t, "b.csv.0123456789abcdef.removing.tmp", "old b")
	p.Put(t, "b.csv", "new b")
	for _, e := range p.mustList(nil) {
		if e.Kind == remote.SetAside {
			must(t, p.source.Restore(t.Context(), e))
		}
	}
	p.wantFiles(map[string]string{"a.csv": "old a", "b.csv": "new b", "b~2.csv": "old b"})
}
