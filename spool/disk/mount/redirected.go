package mount

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// checkNotRedirected returns a *spool.RemedyError if the sandbox has shown another directory than the host's since its
// start, at dir or below it. systemd follows any symbolic link in BindPaths, and a user can create the link after [Probe].
func checkNotRedirected(first, now tables, dir string) error {
	paths, top := []string{dir}, entry{point: dir}
	for _, m := range first.own {
		isPlaceholder := strings.Contains(m.root, "/systemd/inaccessible/") || slices.Contains(append(HomeDirs(), "/tmp", "/var/tmp"), m.point)
		if top.contains(m.point) && !isPlaceholder {
			paths = append(paths, m.point)
		}
	}
	for _, path := range paths {
		was, is := first.locate(path), now.locate(path)
		if was[0] != was[1] && is[0] != is[1] {
			return &spool.RemedyError{
				Err:    message.Errorf("a symbolic link or BindPaths redirects %s, which a node with --read-all does not accept", message.Path(path)),
				Remedy: message.Of("restore the directory and restart the service, or configure the target if you trust it"),
			}
		}
	}
	return nil
}
