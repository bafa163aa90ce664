package remotetest

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// fileState is the key under which the fake store caches an ETag. It is zero for a missing object.
type fileState struct {
	path          string
	size, modTime int64
}

func stateOf(path string) fileState {
	st, err := os.Stat(path)
	if err != nil || st.IsDir() {
		return fileState{}
	}
	return fileState{path, st.Size(), st.ModTime().UnixNano()}
}

// etag returns the quoted MD5 of an object, or "" if it is missing.
func (f *fakeS3) etag(path string) string {
	state := stateOf(path)
	if f.etags[state] == "" {
		if content, err := os.ReadFile(state.path); err == nil {
			f.etags[state] = fmt.Sprintf(`"%x"`, md5.Sum(content))
		}
	}
	return f.etags[state]
}

// list responds with up to 1,000 keys. The continuation token is the last key.
func (f *fakeS3) list(w http.ResponseWriter, bucket string, query url.Values) {
	var keys []string
	_ = filepath.WalkDir(bucket, func(path string, e fs.DirEntry, err error) error { // a file may vanish
		key := filepath.ToSlash(strings.TrimPrefix(path, bucket+string(filepath.Separator)))
		name, ok := strings.CutPrefix(key, query.Get("prefix"))
		isFile := err == nil && e.Type().IsRegular()
		isTooDeep := query.Has("delimiter") && strings.Contains(name, "/")
		if ok && isFile && !isTooDeep && key > query.Get("continuation-token") {
			keys = append(keys, key)
		}
		return nil
	})
	slices.Sort(keys)
	var text strings.Builder
	fmt.Fprintf(&text, "<EncodingType>url</EncodingType><IsTruncated>%t</IsTruncated>", len(keys) > 1000)
	if len(keys) > 1000 {
		keys = keys[:1000]
		fmt.Fprintf(&text, "<NextContinuationToken><![CDATA[%s]]></NextContinuationToken>", keys[999])
	}
	for _, key := range keys {
		if state := stateOf(filepath.Join(bucket, key)); state.path != "" {
			fmt.Fprintf(&text, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified><ETag>%s</ETag></Contents>",
				url.QueryEscape(key), state.size, time.Unix(0, state.modTime).UTC().Format(time.RFC3339Nano), f.etag(state.path))
		}
	}
	_, _ = fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", text.String())
}

func (f *fakeS3) get(w http.ResponseWriter, r *http.Request, path string) {
	content, err := os.ReadFile(path)
	if err != nil {
		S3Error(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("ETag", f.etag(path))
	w.Header().Set(fingerprintHeader, f.fingerprints[path])
	modTime := time.Unix(0, stateOf(path).modTime)
	f.mu.Unlock() // the client may change the object while it reads
	defer f.mu.Lock()
	http.ServeContent(w, r, "", modTime, bytes.NewReader(content))
}

func (f *fakeS3) remove(w http.ResponseWriter, r *http.Request, path string) {
	if want := r.Header.Get("If-Match"); want != "" && want != f.etag(path) {
		S3Error(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	_ = os.Remove(path) // S3 ignores a missing object
	w.WriteHeader(http.StatusNoContent)
}

func (f *fakeS3) copy(w http.ResponseWriter, r *http.Request, path string) {
	from, _ := url.PathUnescape(r.Header.Get("X-Amz-Copy-Source")) // an invalid name is missing
	from = filepath.Join(f.root, from)
	switch content, err := os.ReadFile(from); {
	case err != nil:
		S3Error(w, http.StatusNotFound, "NoSuchKey")
	case r.Header.Get("X-Amz-Copy-Source-If-Match") != f.etag(from):
		S3Error(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case f.store(w, r, path, r.Header.Get(fingerprintHeader), content):
		_, _ = fmt.Fprint(w, "<CopyObjectResult></CopyObjectResult>")
	}
}
