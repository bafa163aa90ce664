package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// releasedUploadInput is the file that the release's `each --to` was uploading when it was killed. The server had renamed
// it without responding, and the partner has taken it since.
const releasedUploadInput = "in-upload/.relay/each/try/1/renamed"

var archivedUpload = map[string]int{
	releasedUploadInput:              1,
	"in-upload/.relay/each/sent/log": 1,
	"taken-upload/renamed":           1,
}

func (w *world) startUpload(bin string, server *remotetest.Server) *process {
	return startProcess(w.t, filepath.Join(w.dir, "upload.log"), bin, nil,
		"each", w.mkdir("in-upload"), "--to", server.SFTP.URL, "--identity", server.SFTP.Identity, "--known-hosts", server.SFTP.KnownHosts)
}

func makeReleasedUpload(w *world) {
	taken := filepath.Join(w.mkdir("taken-upload"), "renamed")
	killed := make(chan struct{})
	defer close(killed)
	server := remotetest.FakeSFTPWith(w.t, w.t.TempDir(), remotetest.SFTPOptions{Request: func(r *remotetest.SFTPRequest) error {
		if !strings.HasSuffix(r.Target, "/renamed") {
			return nil
		}
		err := os.Rename(r.Filepath, taken)
		<-killed
		return err
	}})
	w.putPartnerFile(w.mkdir("in-upload"), "renamed")
	each := w.startUpload(previousBinary(w.t), server)
	nodetest.Within(w.t, waitLimit, "the rename", func() (bool, string) {
		_, err := os.Stat(taken)
		return err == nil, each.tail()
	})
	each.kill()
}

// Only the stored progress shows that the partner may have the file. The current version keeps it as a dead letter,
// and does not upload it again.
func TestReleasedUploadIsNotRepeated(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		w.setPartnerTime(filepath.Join(w.dir, releasedUploadInput))
		in := w.inbox("upload", "upload")
		w.putPartnerFile(in.dir, "next")
		n := w.node("upload", in)
		n.startReady()
		server := remotetest.FakeSFTP(t, t.TempDir())
		each := w.startUpload(relayBinary(t), server)
		n.awaitMatch("dead ls --json", `"name": "renamed"`, `"code": "in-doubt"`)
		nodetest.Within(t, waitLimit, "the next file", func() (bool, string) {
			_, err := os.Stat(filepath.Join(server.Dir, "next"))
			return err == nil, each.tail()
		})
		each.stop()
		readInboxesOf(t, []string{server.Dir, w.mkdir("taken-upload")}, identifyStored, nil).checkIDs("renamed", "next")
	})
}
