package remotetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// BenchmarkFetch copies the same files from the same server with `fetch` and with `rclone copy`. The
// programs take turns three times. Run it with `.ci/destinations bench Fetch`.
func BenchmarkFetch(b *testing.B) {
	binary := buildRelay(b)
	for _, server := range benchServers {
		for _, l := range []load{{"1000x1KiB", 1000, 8, 1 << 10}, {"1GiB", 1, 1, 1 << 30}} {
			b.Run(server.name+"/"+l.name, func(b *testing.B) {
				s, parallel := server.start(b, b.TempDir()), fmt.Sprint(l.parallel)
				upload(b, binary, s, l)
				for tool := range strings.FieldsSeq(strings.Repeat("fetch rclone ", 3)) {
					b.Run(tool, func(b *testing.B) {
						for range b.N {
							b.StopTimer()
							out := b.TempDir()
							syscall.Sync()
							b.StartTimer()
							if tool == "fetch" {
								runFetch(b, binary, s, out, "--once", "--settle", "0", "--parallel", parallel)
							} else {
								runRclone(b, s, "copy", "--transfers", parallel, rclonePath(s), out)
							}
							b.StopTimer()
							removeArrived(b, out, l.files, l.size)
						}
					})
				}
			})
		}
	}
}

// upload puts files on the server with `each`, so that the objects have checksums.
func upload(b *testing.B, binary string, s *Server, l load) {
	runEach(b, binary, s, makeFiles(b, l.files, l.size), l.files, l.parallel)
}

// BenchmarkPoll runs `fetch --once` on 100,000 recorded files.
func BenchmarkPoll(b *testing.B) {
	binary := buildRelay(b)
	for _, server := range benchServers {
		b.Run(server.name, func(b *testing.B) {
			s, out := server.start(b, b.TempDir()), b.TempDir()
			must(b, os.MkdirAll(s.Dir, 0o755))
			for i := range 100_000 {
				must(b, os.WriteFile(filepath.Join(s.Dir, fmt.Sprintf("orders-2026-12-27-%06d.json", i)), nil, 0o644))
			}
			s.Address = s.Proxy.Address // the proxy counts the requests
			runFetch(b, binary, s, out, "--skip-existing", "--settle", "0")
			b.Run("fetch", func(b *testing.B) {
				for range b.N {
					before := s.Proxy.Steps()
					runFetch(b, binary, s, out, "--once")
					b.ReportMetric(float64(s.Proxy.Steps()-before)/2, "round-trips")
				}
			})
		})
	}
}

func runFetch(b *testing.B, binary string, s *Server, out string, flags ...string) {
	cmd := exec.CommandContext(b.Context(), binary, append(append([]string{"fetch", "--out", out}, flags...), relayArgs(s)...)...)
	var problems strings.Builder
	cmd.Stderr = &problems
	if err := cmd.Run(); err != nil {
		b.Fatalf("%v: %s", err, &problems)
	}
	reportUsage(b, cmd)
}
