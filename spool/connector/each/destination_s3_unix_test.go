//go:build unix

package each_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func TestS3RejectsAStoreThatIgnoresTheCondition(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, remotetest.FakeS3With(t, t.TempDir(), func(_ http.ResponseWriter, r *http.Request) bool {
		r.Header.Del("If-None-Match")
		return false
	}))
	d.putOnServer("a", "theirs")
	d.put("a", "ours")
	stop := d.start()
	d.awaitBlocker(remote.Unsupported, "--overwrite")
	stop()
	d.wantOnServer(map[string]string{"a": "theirs"})
	d.target.S3.Overwrite = true
	d.finish()
	d.wantOnServer(map[string]string{"a": "ours"})
}

func TestS3ErrorsHoldAllFiles(t *testing.T) {
	for cause, status := range map[remote.Cause]int{remote.Full: 507, remote.ServerError: 503, remote.Denied: 403, remote.Unsupported: 400} {
		t.Run(string(cause), func(t *testing.T) {
			t.Parallel()
			var failing atomic.Bool
			s := remotetest.FakeS3With(t, t.TempDir(), func(w http.ResponseWriter, _ *http.Request) bool {
				fails := failing.Load()
				if fails {
					remotetest.S3Error(w, status, "SomeCode")
				}
				return fails
			})
			holdsAllFiles(t, s, cause, "SomeCode for bucket orders", func() func() {
				failing.Store(true)
				return func() { failing.Store(false) }
			})
		})
	}
}

// changed lets a test change a file before its delivery.
type changed struct {
	remote.Destination
	change func(*remote.File)
}

func (d changed) Deliver(ctx context.Context, f *remote.File) (string, error) {
	d.change(f)
	return d.Destination.Deliver(ctx, f)
}

// onRead calls a function before each read of a file.
type onRead struct {
	*strings.Reader
	do func()
}

func (r onRead) ReadAt(p []byte, at int64) (int, error) {
	r.do()
	return r.Reader.ReadAt(p, at)
}

func TestS3VerifiesTheContent(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, content := range []string{"small", large} {
			d := newDelivery(t, s)
			d.cfg.Tries, d.cfg.To = 1, changed{s.Open(t), func(f *remote.File) { f.Content = strings.NewReader("X" + content[1:]) }}
			d.put("a", content)
			d.start()
			d.awaitDead(remote.Damaged)
			d.wantOnServer(nil)
		}
	}, s3Servers)
}

func TestS3MultipartUploadLosesARaceForTheName(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		var raced atomic.Bool
		d.cfg.To = changed{s.Open(t), func(f *remote.File) {
			f.Content = onRead{strings.NewReader(large), func() {
				if !raced.Swap(true) {
					d.putOnServer("a", "theirs")
				}
			}}
		}}
		d.put("a", large)
		d.finish()
		d.wantOnServer(map[string]string{"a": "theirs", "a~2": large})
	}, s3Servers)
}

func TestS3AbortsTheUploadOfARemovedFile(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.put("a", large)
		if !d.killAt(5) || s.Uploads() != 1 { // the first part
			t.Fatalf("%d uploads", s.Uploads())
		}
		must(t, os.RemoveAll(filepath.Join(d.cfg.Inbox, ".relay", "each", "try")))
		d.finish()
		d.wantOnServer(nil)
	}, s3Servers)
}

func TestS3NameThatIsTooLongBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, remotetest.FakeS3(t, t.TempDir()))
	d.target.S3.URL += strings.Repeat(strings.Repeat("p", 200)+"/", 4)
	d.put(strings.Repeat("n", 250), "")
	d.put("b", "")
	d.start()
	d.awaitDead(remote.Rejected)
	d.awaitDone(1)
}

// withoutKeys starts a store and removes the keys from the environment.
func withoutKeys(t *testing.T) (*delivery, string) {
	d, dir := newDelivery(t, remotetest.FakeS3(t, t.TempDir())), t.TempDir()
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	d.put("a", "1")
	return d, dir
}

func TestS3ReadsTheAWSFiles(t *testing.T) {
	d, dir := withoutKeys(t)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "credentials"))
	t.Setenv("AWS_PROFILE", "partner")
	d.start()
	d.awaitBlocker(remote.Credentials, "cannot get S3 credentials")
	write := func(text string) {
		nodetest.MustWrite(t, filepath.Join(dir, "new"), text)
		must(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "credentials")))
	}
	write("[partner]\naws_secret_access_key = " + remotetest.SecretKey + "\n")
	d.awaitBlocker(remote.Credentials, "partial credentials")
	write(fmt.Sprintf("[partner]\naws_access_key_id = %s\naws_secret_access_key = %s\n", remotetest.AccessKey, remotetest.SecretKey))
	if d.awaitDone(1); d.log.Has(remotetest.SecretKey) {
		t.Error("the log has the secret")
	}
}

func TestS3AsksTheMetadataServiceOnlyOnRequest(t *testing.T) {
	d, _ := withoutKeys(t)
	var requests atomic.Int32
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1); !strings.HasSuffix(r.URL.Path, "/relay") {
			_, _ = fmt.Fprint(w, "relay") // both the token and the name of the role
			return
		}
		_, _ = fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":%q,"Token":"t","Expiration":%q}`,
			remotetest.AccessKey, remotetest.SecretKey, time.Now().Add(time.Hour).Format(time.RFC3339))
	}))
	defer metadata.Close()
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.URL)
	stop := d.start()
	d.awaitBlocker(remote.Credentials, "--instance-role")
	if stop(); requests.Load() > 0 {
		t.Error("the metadata service was queried")
	}
	d.target.S3.InstanceRole = true
	d.finish()
	d.wantOnServer(map[string]string{"a": "1"})
}

func TestS3VerifiesTheCertificate(t *testing.T) {
	d := newDelivery(t, remotetest.FakeS3(t, t.TempDir()))
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.server.Address}))
	defer front.Close()
	d.target.S3.Endpoint = front.URL
	d.put("a", "1")
	stop := d.start()
	d.awaitBlocker(remote.Untrusted, "AWS_CA_BUNDLE")
	stop()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", bundle)
	d.finish()
	d.wantOnServer(map[string]string{"a": "1"})
}
