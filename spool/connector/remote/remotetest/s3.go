package remotetest

import (
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
)

// The credentials that the S3 servers accept.
const (
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

var isolateAWS sync.Once

func newS3Server(t testing.TB, root, address string) *Server {
	t.Helper()
	isolateAWS.Do(func() {
		for _, pair := range os.Environ() {
			if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") {
				must(t, os.Unsetenv(name))
			}
		}
		missing := filepath.Join(t.TempDir(), "missing")
		for name, value := range map[string]string{
			"AWS_ACCESS_KEY_ID":                 AccessKey,
			"AWS_SECRET_ACCESS_KEY":             SecretKey,
			"AWS_REGION":                        "us-east-1",
			"AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:1",
			"AWS_CONFIG_FILE":                   missing,
			"AWS_SHARED_CREDENTIALS_FILE":       missing,
		} {
			must(t, os.Setenv(name, value))
		}
	})
	s := &Server{Root: filepath.Join(root, "orders"), Dir: filepath.Join(root, "orders", "in"), Address: address, Proxy: newProxy(t, address)}
	s.S3 = s3.Config{URL: "s3://orders/in/", Endpoint: "http://" + s.Proxy.Address}
	must(t, os.Mkdir(s.Root, 0o755))
	return s
}

// putObject writes an object as another program would. versitygw does not apply a condition to a file
// that was put into its directory.
func (s *Server) putObject(t testing.TB, name, content string) {
	t.Helper()
	sum := sha256.Sum256([]byte(content))
	_, err := s.client().PutObject(t.Context(), &awss3.PutObjectInput{
		Bucket:         new("orders"),
		Key:            new("in/" + name),
		Body:           strings.NewReader(content),
		ChecksumSHA256: new(base64.StdEncoding.EncodeToString(sum[:])),
	})
	must(t, err)
}

// PutParts writes an object with a multipart upload. Only versitygw supports it.
func (s *Server) PutParts(t testing.TB, name string, parts ...string) {
	t.Helper()
	client := s.client()
	upload, err := client.CreateMultipartUpload(t.Context(), &awss3.CreateMultipartUploadInput{Bucket: new("orders"), Key: new("in/" + name)})
	must(t, err)
	var done types.CompletedMultipartUpload
	for i, content := range parts {
		number := int32(i + 1)
		part, err := client.UploadPart(t.Context(), &awss3.UploadPartInput{
			Bucket:     upload.Bucket,
			Key:        upload.Key,
			UploadId:   upload.UploadId,
			PartNumber: &number,
			Body:       strings.NewReader(content),
		})
		must(t, err)
		done.Parts = append(done.Parts, types.CompletedPart{PartNumber: &number, ETag: part.ETag})
	}
	_, err = client.CompleteMultipartUpload(t.Context(), &awss3.CompleteMultipartUploadInput{
		Bucket:          upload.Bucket,
		Key:             upload.Key,
		UploadId:        upload.UploadId,
		MultipartUpload: &done,
	})
	must(t, err)
}

// client returns the client of another program. It does not use the proxy.
func (s *Server) client() *awss3.Client {
	return awss3.New(awss3.Options{
		BaseEndpoint:               new("http://" + s.Address),
		UsePathStyle:               true,
		Region:                     "us-east-1",
		Credentials:                credentials.NewStaticCredentialsProvider(AccessKey, SecretKey, ""),
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		HTTPClient:                 &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	})
}

// Versity starts the versitygw that BUCKET_RELAY_VERSITYGW names, with its buckets in root.
func Versity(t testing.TB, root string) *Server { return versity(t, root) }

// VersityWithoutXattrs is Versity for a file system that may lack extended attributes, such as tmpfs.
func VersityWithoutXattrs(t testing.TB, root string) *Server {
	return versity(t, root, "--sidecar", t.TempDir())
}

func versity(t testing.TB, root string, options ...string) *Server {
	t.Helper()
	path := program(t, "BUCKET_RELAY_VERSITYGW")
	address := fmt.Sprint("127.0.0.1:", nodetest.FreePort(t))
	cmd := exec.Command(path, slices.Concat([]string{"--port", address, "--quiet", "--keep-alive", "posix"}, options, []string{root})...)
	var log nodetest.Log
	cmd.Env = []string{"ROOT_ACCESS_KEY=" + AccessKey, "ROOT_SECRET_KEY=" + SecretKey}
	cmd.Stderr = &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	nodetest.Eventually(t, "versitygw to listen", func() (bool, string) {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil, fmt.Sprint(err)
	})
	s := newS3Server(t, root, address)
	s.uploads = func() int {
		found, _ := filepath.Glob(filepath.Join(s.Root, ".sgwtmp", "multipart", "*", "*")) // the pattern is valid
		return len(slices.DeleteFunc(found, func(dir string) bool { return !isOpenUpload(dir) }))
	}
	return s
}

// FakeS3 starts a store that implements the requests of package s3. It verifies the access key and
// the checksums, but not the signature.
func FakeS3(t testing.TB, root string) *Server { return FakeS3With(t, root, nil) }

// FakeS3With is FakeS3 with a function that sees each request first. It may change the request, or
// respond and return true.
func FakeS3With(t testing.TB, root string, intercept func(http.ResponseWriter, *http.Request) bool) *Server {
	t.Helper()
	f := &fakeS3{root: root, fingerprints: map[string]string{}, etags: map[fileState]string{}, uploads: map[string]*fakeUpload{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept == nil || !intercept(w, r) {
			f.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	s := newS3Server(t, root, server.Listener.Addr().String())
	s.uploads = func() int {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.uploads)
	}
	return s
}

// S3Error writes an error response.
func S3Error(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>The test says so.</Message></Error>", code)
}

const fingerprintHeader = "X-Amz-Meta-Relay-Fingerprint"

type fakeS3 struct {
	root string

	mu           sync.Mutex
	fingerprints map[string]string // by local path
	etags        map[fileState]string
	uploads      map[string]*fakeUpload
}

type fakeUpload struct {
	key, fingerprint string
	parts            map[int][]byte
}

func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, readErr := io.ReadAll(r.Body)
	bucket, key, _ := strings.Cut(r.URL.Path[1:], "/")
	path := filepath.Join(f.root, bucket, key)
	query := r.URL.Query()
	f.mu.Lock()
	defer f.mu.Unlock()
	_, bucketErr := os.Stat(filepath.Join(f.root, bucket))
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	switch {
	case !strings.Contains(r.Header.Get("Authorization"), AccessKey):
		S3Error(w, http.StatusForbidden, "InvalidAccessKeyId")
	case bucketErr != nil:
		S3Error(w, http.StatusNotFound, "NoSuchBucket")
	case query.Has("list-type"):
		f.list(w, filepath.Join(f.root, bucket), query)
	case r.Header.Get("X-Amz-Copy-Source") != "":
		f.copy(w, r, path)
	case readErr != nil, r.Method == http.MethodPut && !acknowledge(w, r, body):
		S3Error(w, http.StatusBadRequest, "BadDigest")
	case query.Has("uploads") || query.Has("uploadId"):
		f.multipart(w, r, key, path, body)
	case r.Method == http.MethodPut:
		f.store(w, r, path, r.Header.Get(fingerprintHeader), body)
	case r.Method == http.MethodDelete:
		f.remove(w, r, path)
	default:
		f.get(w, r, path)
	}
}

// acknowledge reports whether a request has a checksum that matches its body, and sets the headers with
// which S3 confirms that.
func acknowledge(w http.ResponseWriter, r *http.Request, body []byte) bool {
	if want := r.Header.Get("X-Amz-Checksum-Sha256"); want != "" {
		sum := sha256.Sum256(body)
		w.Header().Set("X-Amz-Checksum-Sha256", want)
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum[:16])) // not the MD5, as with a KMS key
		return want == base64.StdEncoding.EncodeToString(sum[:])
	}
	sum := md5.Sum(body)
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum))
	return r.Header.Get("Content-Md5") == base64.StdEncoding.EncodeToString(sum[:])
}

func (f *fakeS3) store(w http.ResponseWriter, r *http.Request, path, fingerprint string, content []byte) bool {
	if _, err := os.Stat(path); err == nil && r.Header.Get("If-None-Match") == "*" {
		S3Error(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return false
	}
	if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, content, 0o644) != nil {
		S3Error(w, http.StatusInsufficientStorage, "InsufficientStorage")
		return false
	}
	f.fingerprints[path] = fingerprint
	delete(f.etags, stateOf(path))
	return true
}

func (f *fakeS3) multipart(w http.ResponseWriter, r *http.Request, key, path string, body []byte) {
	id := r.URL.Query().Get("uploadId")
	root, text := "", ""
	switch u := f.uploads[id]; {
	case id == "" && r.Method == http.MethodPost:
		id = rand.Text()
		f.uploads[id] = &fakeUpload{key, r.Header.Get(fingerprintHeader), map[int][]byte{}}
		root = "InitiateMultipartUploadResult"
		text = "<UploadId>" + id + "</UploadId>"
	case id == "":
		root = "ListMultipartUploadsResult"
		for id, u := range f.uploads {
			text += fmt.Sprintf("<Upload><Key>%s</Key><UploadId>%s</UploadId></Upload>", u.key, id)
		}
	case u == nil:
		S3Error(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodGet:
		root = "ListPartsResult"
		text = strings.Repeat("<Part></Part>", len(u.parts))
	case r.Method == http.MethodPut:
		n, _ := strconv.Atoi(r.URL.Query().Get("partNumber")) // a wrong number damages the object
		u.parts[n] = body
	case r.Method == http.MethodDelete:
		delete(f.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		var content bytes.Buffer
		for _, n := range slices.Sorted(maps.Keys(u.parts)) {
			content.Write(u.parts[n])
		}
		if f.store(w, r, path, u.fingerprint, content.Bytes()) {
			delete(f.uploads, id)
			root = "CompleteMultipartUploadResult"
			text = "<Bucket>orders</Bucket>"
		}
	}
	if root != "" {
		_, _ = fmt.Fprintf(w, "<%s>%s</%[1]s>", root, text)
	}
}
