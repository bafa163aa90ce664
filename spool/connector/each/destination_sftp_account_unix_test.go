//go:build unix

package each_test

// This file tests SFTP accounts that restrict requests or names.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func openSSHWith(lines string) startServer {
	return func(t testing.TB, root string) *remotetest.Server { return remotetest.OpenSSHWith(t, root, lines) }
}

func openSSHDenying(requests string) startServer {
	return openSSHWith("ForceCommand internal-sftp -P " + requests)
}

func proFTPDWith(lines string) startServer {
	return func(t testing.TB, root string) *remotetest.Server { return remotetest.ProFTPDWith(t, root, lines) }
}

func proFTPDDenying(commands string) startServer {
	return proFTPDWith("<Limit " + commands + ">\nDenyAll\n</Limit>")
}

func fakeSFTPWith(options remotetest.SFTPOptions) startServer {
	return func(t testing.TB, root string) *remotetest.Server { return remotetest.FakeSFTPWith(t, root, options) }
}

// failing returns a remotetest.SFTPOptions.Request that fails some methods. It also follows the protocol,
// which forbids a rename to replace a file.
func failing(status error, methods ...string) func(*remotetest.SFTPRequest) error {
	return func(r *remotetest.SFTPRequest) error {
		if slices.Contains(methods, r.Method) {
			return status
		}
		if _, err := os.Stat(r.Target); r.Method == "Rename" && err == nil {
			return remotetest.SFTPFailure
		}
		return nil
	}
}

func fakeSFTPFailing(status error, methods ...string) startServer {
	return fakeSFTPWith(remotetest.SFTPOptions{Request: failing(status, methods...)})
}

// withoutOverwrite is a remotetest.SFTPOptions.Request that denies writing to an existing file.
func withoutOverwrite(r *remotetest.SFTPRequest) error {
	if _, err := os.Stat(r.Filepath); r.Method == "Put" && err == nil {
		return remotetest.SFTPDenied
	}
	return failing(remotetest.SFTPDenied, "PosixRename")(r)
}

// deliverBesideOldPart delivers a file whose interrupted upload has left a part, and returns the part's name.
func deliverBesideOldPart(t *testing.T, s *remotetest.Server) (d *delivery, part string) {
	d = newDelivery(t, s)
	d.cfg.To = changed{s.Open(t), func(f *remote.File) {
		part = ".a." + f.Fingerprint[:32] + ".part"
		d.putOnServer(part, "ou")
	}}
	d.put("a", "ours")
	d.finish()
	return d, part
}

func TestSFTPRemovesAPartThatItMayNotOverwrite(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d, _ := deliverBesideOldPart(t, s)
		d.wantOnServer(map[string]string{"a": "ours"})
	}, map[string]startServer{"ProFTPD": remotetest.ProFTPD, "fake SFTP": fakeSFTPWith(remotetest.SFTPOptions{Request: withoutOverwrite})})
}

func TestSFTPAvoidsAPartThatItMayNotRemove(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d, part := deliverBesideOldPart(t, s)
		d.wantOnServer(map[string]string{"a": "ours", part: "ou"})
	}, map[string]startServer{"ProFTPD": proFTPDDenying("DELE"), "fake SFTP": fakeSFTPWith(remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Remove" || r.Method == "Rmdir" {
			return remotetest.SFTPDenied
		}
		return withoutOverwrite(r)
	}})})
}

var writeOnlyServers = map[string]startServer{
	"OpenSSH":              openSSHDenying("stat,lstat,fstat,read,opendir,readdir,realpath,statvfs"),
	"ProFTPD":              proFTPDDenying("STAT LSTAT FSTAT READ OPENDIR READDIR"),
	"fake SFTP denying":    fakeSFTPFailing(remotetest.SFTPDenied, "Stat", "Lstat", "Get"),
	"fake SFTP failing":    fakeSFTPFailing(remotetest.SFTPFailure, "Stat", "Lstat", "Get"),
	"fake SFTP that hides": fakeSFTPFailing(remotetest.SFTPNoSuchFile, "Stat", "Lstat", "Get"),
}

func TestSFTPWriteOnlyAccountReplacesNothing(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, inPlace := range []bool{false, true} {
			d := newDelivery(t, s)
			d.target.SFTP.InPlace = inPlace
			d.putOnServer("a", "theirs")
			d.put("a", "1")
			d.put("sub/dir/b", "2")
			d.put("sub/other/c", "3")
			d.finish()
			d.wantOnServer(map[string]string{"a": "theirs", "a~2": "1", "sub/dir/b": "2", "sub/other/c": "3"})
			d.clearServer()
			must(t, os.RemoveAll(filepath.Join(s.Dir, "sub")))
		}
	}, writeOnlyServers)
}

func TestSFTPWriteOnlyAccountDoesNotRepeatAfterALostResponse(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.put("a", "1")
		d.loseResponse()
		d.start()
		d.awaitDead(remote.InDoubt)
		d.wantOnServer(map[string]string{"a": "1"})
	}, writeOnlyServers)
}

func TestSFTPWriteOnlyAccountNamesAMissingDirectory(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		must(t, os.Remove(s.Dir))
		d := newDelivery(t, s)
		d.put("a", "1")
		d.start()
		d.awaitBlocker(remote.Missing, "correct the URL")
	}, writeOnlyServers)
}

// breakOnce breaks the connection at the n-th step of the first upload.
func (d *delivery) breakOnce(n int) (reached *atomic.Bool) {
	var armed, broken atomic.Bool
	d.cfg.To = changed{d.target.Open(d.t), func(*remote.File) {
		if !armed.Swap(true) {
			d.server.Proxy.BreakAt(n, func() { broken.Store(true) })
		}
	}}
	return &broken
}

// copiesAtPartner counts the files that a remotetest.TakingSFTP has stored or taken.
func copiesAtPartner(t *testing.T, s *remotetest.Server) int {
	return len(s.Files(t)) + len((&remotetest.Server{Dir: s.Dir + ".taken"}).Files(t))
}

func TestSFTPPartnerThatTakesFilesGetsOneCopyDespiteABrokenConnection(t *testing.T) {
	t.Parallel()
	for n, reached := 1, true; reached; n++ {
		d := newDelivery(t, remotetest.TakingSFTP(t, disktest.MemDir(t)))
		broken := d.breakOnce(n)
		d.put("a", "1")
		stop := d.start()
		nodetest.Eventually(t, "an outcome", func() (bool, string) { // the file is renamed if the close is lost
			return d.counts().Dead == 1 || d.server.Files(t)["a"] != "", fmt.Sprint(d.counts())
		})
		stop()
		if reached = broken.Load(); copiesAtPartner(t, d.server) != 1 {
			t.Errorf("step %d: the partner has %d copies", n, copiesAtPartner(t, d.server))
		}
	}
}

func TestSFTPWriteOnlyPartnerThatTakesFilesGetsOneCopy(t *testing.T) {
	t.Parallel()
	for _, denied := range [][]string{{"Stat", "Lstat"}, {"Stat", "Lstat", "Rename"}} {
		root := disktest.MemDir(t)
		s := remotetest.FakeSFTPWith(t, root, remotetest.SFTPOptions{Request: failing(remotetest.SFTPDenied, denied...), Closed: remotetest.Take(t, root)})
		d := newDelivery(t, s)
		d.put("a", "1")
		d.start()
		if d.awaitDead(remote.InDoubt); copiesAtPartner(t, s) != 1 {
			t.Errorf("without %v: the partner has %d copies", denied, copiesAtPartner(t, s))
		}
	}
}

// createOnly lists the methods that an account lacks if it may only create files.
var createOnly = []string{"Stat", "Lstat", "Get", "Rename", "Remove", "Rmdir"}

// awaitRetries waits until n files have failed and wait for a retry. It fails if a file is a dead letter.
func (d *delivery) awaitRetries(n int) {
	d.t.Helper()
	d.await("the retries", func(c each.Counts) bool { return c.Dead > 0 || c.Retries.Files == n && c.Blocker.Reason != "" })
	if c := d.counts(); c.Dead > 0 {
		d.t.Fatalf("%d files are dead letters", c.Dead)
	}
}

func TestSFTPAccountThatMayOnlyCreateFilesKeepsTheBacklog(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Tries = 1
		for i := range 5 {
			d.put(fmt.Sprint(i), "1")
		}
		stop := d.start()
		d.awaitRetries(5)
		d.awaitBlocker(remote.Unsupported, "--in-place")
		stop()
		uploads := 0
		for name := range s.Files(t) {
			if !strings.Contains(name, "bucket-relay-probe") {
				uploads++
			}
		}
		if uploads != 1 {
			t.Fatalf("the server has %q, want one temporary file", s.Files(t))
		}
		d.target.SFTP.InPlace = true
		d.start()
		d.awaitDone(4)
		d.awaitDead(remote.InDoubt) // the partner may have taken the temporary file
	}, map[string]startServer{
		"OpenSSH":   openSSHWith("ForceCommand internal-sftp -p open,write,close"),
		"ProFTPD":   proFTPDDenying("STAT LSTAT READ RNFR RNTO DELE"),
		"fake SFTP": fakeSFTPFailing(remotetest.SFTPDenied, createOnly...),
	})
}

func TestSFTPWriteOnlyAccountRenamesItsPartWhenItMay(t *testing.T) {
	t.Parallel()
	var mayRename atomic.Bool
	var uploads atomic.Int32
	d := newDelivery(t, remotetest.FakeSFTPWith(t, disktest.MemDir(t), remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Put" && !strings.Contains(r.Filepath, "bucket-relay-probe") {
			uploads.Add(1)
		}
		if r.Method == "Rename" && mayRename.Load() {
			return nil
		}
		return failing(remotetest.SFTPDenied, createOnly...)(r)
	}}))
	d.put("a", "1")
	d.put("b", "2")
	report, results := d.cfg.Report, 0
	d.cfg.Report = func(r each.Result) { // no upload is running
		results++
		mayRename.Store(results >= 6)
		report(r)
	}
	d.start()
	d.awaitDone(2)
	if got := d.server.Files(t); got["a"] != "1" || got["b"] != "2" || uploads.Load() != 2 {
		t.Errorf("the server has %q after %d uploads", got, uploads.Load())
	}
}

func TestSFTPPartThatAloneCannotBeRenamedOrRemovedIsInDoubt(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, fakeSFTPWith(remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Rename" && !strings.HasSuffix(r.Target, ".exe") {
			return nil
		}
		return failing(remotetest.SFTPDenied, createOnly...)(r)
	}})(t, disktest.MemDir(t)))
	d.put("a.exe", "1")
	d.start()
	d.awaitDead(remote.InDoubt)
	d.put("b", "2")
	d.awaitDone(1)
}

// The rename reports a missing directory in the same way as a part that has vanished.
func TestSFTPWriteOnlyAccountWithATemporaryDirectorySurvivesAMissingDirectory(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		must(t, errors.Join(os.Remove(s.Dir), os.Mkdir(filepath.Join(s.Dir, "..", "tmp"), 0o777)))
		d := newDelivery(t, s)
		d.target.SFTP.TempName, d.cfg.Tries = "../tmp/{name}.{id}", 1
		d.put("a", "1")
		d.start()
		d.awaitRetries(1)
		d.awaitBlocker(remote.Missing, "correct the URL")
		must(t, os.Mkdir(s.Dir, 0o777))
		d.awaitDone(1)
		d.wantOnServer(map[string]string{"a": "1"})
	}, map[string]startServer{"OpenSSH": writeOnlyServers["OpenSSH"], "fake SFTP": writeOnlyServers["fake SFTP denying"]})
}

var csvOnlyServers = map[string]startServer{
	"ProFTPD": proFTPDWith(`PathAllowFilter \.csv$`),
	"fake SFTP": fakeSFTPWith(remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if r.Method == "Put" && !strings.HasSuffix(r.Filepath, ".csv") {
			return remotetest.SFTPDenied
		}
		return nil
	}}),
}

func TestSFTPServerThatRejectsTheTemporaryName(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Tries = 1
		d.put("a.csv", "1")
		stop := d.start()
		d.awaitBlocker(remote.Denied, "create the temporary file "+s.Dir+"/.a.csv.")
		d.awaitBlocker(remote.Denied, "--temp-name")
		stop()
		d.target.SFTP.TempName = "tmp-{id}-{name}"
		d.finish()
		d.wantOnServer(map[string]string{"a.csv": "1"})
	}, csvOnlyServers)
}

func TestSFTPProbeNameLetsALoneRejectedFileBecomeADeadLetter(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, temp := range []string{"tmp-{id}-{name}", "tmp-{name}", ""} {
			d := newDelivery(t, s)
			d.target.SFTP.TempName, d.target.SFTP.InPlace = temp, temp == ""
			d.put("a.exe", "1")
			stop := d.start()
			d.awaitRetries(1)
			if d.target.SFTP.InPlace {
				d.awaitBlocker(remote.Denied, "--probe-name")
			}
			stop()
			d.target.SFTP.ProbeName = "bucket-relay-probe.csv"
			stop = d.start()
			d.awaitDead(remote.Rejected)
			stop()
			d.wantOnServer(nil)
		}
	}, csvOnlyServers)
}

func TestSFTPUploadsUnderTheChosenTemporaryName(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]string{"{name}.filepart": "drop/sub/a.csv.filepart", "../tmp/{name}": "tmp/a.csv"} {
		root, closed := t.TempDir(), make(chan string, 1)
		d := newDelivery(t, remotetest.FakeSFTPWith(t, root, remotetest.SFTPOptions{Closed: func(path string) { closed <- path }}))
		d.target.SFTP.TempName = pattern
		d.put("sub/a.csv", "1")
		d.finish()
		d.wantOnServer(map[string]string{"sub/a.csv": "1"})
		if got := <-closed; got != filepath.Join(root, want) {
			t.Errorf("%s: the file was uploaded as %s", pattern, got)
		}
	}
}

// A temporary name without an ID can belong to another upload by the time of the repeat.
func TestSFTPDoesNotRenameAnotherFilesPart(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, remotetest.FakeSFTP(t, t.TempDir()))
	d.target.SFTP.TempName = "{name}.tmp"
	d.put("a", "ours")
	d.loseResponse()
	d.clearServer()
	d.putOnServer("a.tmp", "them")
	d.start()
	d.awaitDead(remote.InDoubt)
	d.wantOnServer(map[string]string{"a.tmp": "them"})
}

func TestSFTPUploadsThatShareAPartTakeTurns(t *testing.T) {
	t.Parallel()
	d, want := newDelivery(t, remotetest.FakeSFTP(t, t.TempDir())), map[string]string{}
	d.target.SFTP.TempName, d.cfg.Parallel = "../tmp/{name}", 8
	for i := range 16 {
		name := fmt.Sprintf("%d/a", i)
		want[name] = name
		d.put(name, name)
	}
	d.finish()
	d.wantOnServer(want)
}

func TestSFTPOverwriteReplacesTheFile(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, inPlace := range []bool{false, true} {
			d := newDelivery(t, s)
			d.target.SFTP.Overwrite, d.target.SFTP.InPlace = true, inPlace
			d.putOnServer("a", "yesterday")
			d.put("a", "today")
			d.put("b", "new")
			d.finish()
			d.wantOnServer(map[string]string{"a": "today", "b": "new"})
			d.clearServer()
		}
	}, sftpServers, map[string]startServer{
		"OpenSSH without posix-rename": openSSHDenying("posix-rename,stat,lstat"),
		"fake SFTP without overwrite":  fakeSFTPWith(remotetest.SFTPOptions{Request: withoutOverwrite}),
	})
}

func TestSFTPOverwriteSurvivesABrokenConnectionAtEveryStep(t *testing.T) {
	t.Parallel()
	s := remotetest.FakeSFTPWith(t, disktest.MemDir(t), remotetest.SFTPOptions{Request: withoutOverwrite})
	s.SFTP.Overwrite = true
	for n, reached := 1, true; reached; n++ {
		d := newDelivery(t, s)
		broken := d.breakOnce(n)
		d.putOnServer("a", "old")
		d.put("a", "new")
		d.finish()
		if reached = broken.Load(); s.Files(t)["a"] != "new" {
			t.Fatalf("step %d: the server has %q", n, s.Files(t))
		}
	}
	newDelivery(t, s).wantOnServer(map[string]string{"a": "new"})
}

func TestSFTPOverwriteKeepsTheOldFileIfRenamesAreForbidden(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.target.SFTP.Overwrite = true
		d.putOnServer("a", "old")
		d.put("a", "new")
		d.start()
		d.awaitBlocker(remote.Unsupported, "--in-place")
		if got := s.Files(t); got["a"] != "old" {
			t.Errorf("the server has %q", got)
		}
	}, map[string]startServer{"ProFTPD": proFTPDDenying("RNFR RNTO"), "fake SFTP": fakeSFTPFailing(remotetest.SFTPDenied, "Rename", "PosixRename")})
}

// An unreadable file of the right size may be the one that was to be replaced.
func TestSFTPOverwriteDoesNotTakeTheOldFileForTheNewOne(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, fakeSFTPFailing(remotetest.SFTPDenied, "Get")(t, t.TempDir()))
	d.target.SFTP.Overwrite = true
	d.put("a", "new")
	d.loseResponse()
	d.putOnServer("a", "old")
	d.start()
	d.awaitDead(remote.InDoubt)
}

func TestSFTPSessionThatEndsDuringAnUploadIsNotANetworkProblem(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.put("a", "1")
		d.start()
		d.awaitBlocker(remote.ServerError, "has ended the SFTP session")
	}, map[string]startServer{"OpenSSH": openSSHLimitedTo(0)})
}

// openSSHLimitedTo is a server whose session is ended by a signal when a file exceeds a number of blocks.
func openSSHLimitedTo(blocks int) startServer {
	return openSSHWith(fmt.Sprintf("ForceCommand ulimit -c 0; ulimit -f %d; exec /usr/lib/openssh/sftp-server", blocks))
}

// The probe is the only evidence that the server accepts other files.
func TestSFTPFileAboveTheSizeLimitBecomesADeadLetter(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Tries = 1
		d.put("a", strings.Repeat("x", 100<<10))
		d.start()
		d.awaitDead(remote.Rejected)
		if _, has := s.Files(t)["a"]; has {
			t.Error("a part of the file has its final name")
		}
	}, map[string]startServer{
		"ProFTPD": proFTPDWith("MaxStoreFileSize 10 Kb"),
		"OpenSSH": openSSHLimitedTo(20),
	})
}

func TestSFTPProbeNeedsAWriteAndARename(t *testing.T) {
	t.Parallel()
	for denied, works := range map[string]bool{"": true, "Stat": true, "Put": false, "Rename": false} {
		s := fakeSFTPFailing(remotetest.SFTPDenied, denied)(t, t.TempDir())
		if err := s.Open(t).(remote.Prober).Probe(t.Context()); (err == nil) != works || len(s.Files(t)) > 0 {
			t.Errorf("without %q: got %v and the files %q", denied, err, s.Files(t))
		}
	}
	s := remotetest.TakingSFTP(t, t.TempDir())
	s.SFTP.InPlace = true
	err := s.Open(t).(remote.Prober).Probe(t.Context())
	if taken, _ := os.ReadDir(s.Dir + ".taken"); err == nil || len(taken) > 0 {
		t.Errorf("in place: got %v, and the partner has taken %v", err, taken)
	}
}
