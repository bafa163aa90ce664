package mount

import (
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// probeTime is how long a file system may take to respond. A disk may have to spin up first.
const probeTime = 10 * time.Second

var errNoResponse = errors.New("its disk or share does not respond")

// Probe looks up the paths concurrently, and returns the cause for each path that is unreachable. A missing path is
// not unreachable, but a path behind a link that breaks the rule of package safepath is. A lookup that hangs keeps its goroutine, so
// only short-lived processes should call Probe.
func Probe(paths []string) map[string]error { return probe(paths, lookUp) }

func probe(paths []string, lookUp func(string) error) map[string]error {
	type result struct {
		path string
		err  error
	}
	failed := map[string]error{}
	results := make(chan result, len(paths))
	for _, path := range paths {
		failed[path] = errNoResponse
		go func() { results <- result{path, lookUp(path)} }()
	}
	timeout := time.After(probeTime)
	for range paths {
		select {
		case r := <-results:
			if r.err != nil {
				failed[r.path] = r.err
			} else {
				delete(failed, r.path)
			}
		case <-timeout:
			return failed
		}
	}
	return failed
}

func lookUp(path string) error {
	_, err := safepath.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		if _, err = fileSystemID(path); !IsUnreachable(err) { // unlike the attributes, this is never cached
			return nil
		}
	}
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return failure.Err
	}
	return err
}
