package remotetest

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

var benchServers = []struct {
	name  string
	start func(testing.TB, string) *Server
}{{"S3", Versity}, {"SFTP", OpenSSH}}

type load struct {
	name            string
	files, parallel int
	size            int64
}

func buildRelay(b *testing.B) (binary string) {
	binary = filepath.Join(b.TempDir(), "bucket-relay")
	if out, err := exec.Command("go", "build", "-o", binary, "github.com/bucket-relay/bucket-relay/cmd/bucket-relay").CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return binary
}

// BenchmarkMove moves the same files to the same server with `each --to` and with `rclone move`, with
// the same number of parallel files. Run it with `.ci/destinations bench`.
func BenchmarkMove(b *testing.B) {
	binary := buildRelay(b)
	for _, server := range benchServers {
		s := server.start(b, b.TempDir())
		for _, l := range []load{{"2000x1KiB", 2000, 8, 1 << 10}, {"1GiB", 1, 1, 1 << 30}} {
			for _, tool := range []string{"each", "rclone"} {
				b.Run(server.name+"/"+l.name+"/"+tool, func(b *testing.B) {
					for range b.N {
						b.StopTimer()
						in := makeFiles(b, l.files, l.size)
						b.StartTimer()
						if tool == "each" {
							runEach(b, binary, s, in, l.files, l.parallel)
						} else {
							runRclone(b, s, "move", "--transfers", fmt.Sprint(l.parallel), in, rclonePath(s))
						}
						b.StopTimer()
						removeArrived(b, s.Dir, l.files, l.size)
					}
				})
			}
		}
	}
}

func makeFiles(b *testing.B, files int, size int64) (dir string) {
	dir = b.TempDir()
	for i := range files {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(i, ".bin")))
		must(b, err)
		_, err = io.CopyN(f, rand.Reader, size)
		must(b, err)
		must(b, f.Close())
	}
	syscall.Sync()
	return dir
}

func removeArrived(b *testing.B, dir string, files int, size int64) {
	for i := range files {
		path := filepath.Join(dir, fmt.Sprint(i, ".bin"))
		if st, err := os.Stat(path); err != nil || st.Size() != size {
			b.Fatalf("%s did not arrive whole: %v", path, err)
		}
		must(b, os.Remove(path))
	}
}

// relayArgs returns the URL and the flags with which the program reaches the server without the proxy.
func relayArgs(s *Server) []string {
	if s.S3.URL == "" {
		return []string{strings.Replace(s.SFTP.URL, s.Proxy.Address, s.Address, 1), "--identity", s.SFTP.Identity, "--known-hosts", s.SFTP.KnownHosts}
	}
	return []string{s.S3.URL, "--endpoint", "http://" + s.Address}
}

func runEach(b *testing.B, binary string, s *Server, in string, files, parallel int) {
	cmd := exec.CommandContext(b.Context(), binary, append([]string{"each", in, "--json", "--parallel", fmt.Sprint(parallel), "--to"}, relayArgs(s)...)...)
	out, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	for lines := bufio.NewScanner(out); files > 0; files-- {
		if !lines.Scan() || !strings.Contains(lines.Text(), `"outcome":"done"`) {
			b.Fatalf("each printed %q", lines.Text())
		}
	}
	must(b, cmd.Process.Signal(os.Interrupt))
	must(b, cmd.Wait())
	reportUsage(b, cmd)
}

func rclonePath(s *Server) string {
	if s.S3.URL == "" {
		return ":sftp:" + s.Dir
	}
	return ":s3:orders/in"
}

func runRclone(b *testing.B, s *Server, command ...string) {
	args := []string{"--s3-provider", "Other", "--s3-endpoint", "http://" + s.Address, "--s3-no-check-bucket",
		"--s3-access-key-id", AccessKey, "--s3-secret-access-key", SecretKey}
	if s.S3.URL == "" {
		host, port, err := net.SplitHostPort(s.Address)
		must(b, err)
		me, err := user.Current()
		must(b, err)
		// Like each, rclone then runs no shell on the server to compute a checksum.
		args = []string{"--sftp-host", host, "--sftp-port", port, "--sftp-user", me.Username, "--sftp-key-file", s.SFTP.Identity,
			"--sftp-disable-hashcheck", "--sftp-shell-type", "none"}
	}
	home := b.TempDir()
	cmd := exec.CommandContext(b.Context(), "rclone", append(command, args...)...)
	cmd.Env = []string{"HOME=" + home, "RCLONE_CONFIG=" + filepath.Join(home, "rclone.conf"), "AWS_EC2_METADATA_DISABLED=true"}
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	reportUsage(b, cmd)
}

// reportUsage reports the processor time and the peak memory. Linux counts the memory of this process
// at the time of the fork, so the peak is an upper bound.
func reportUsage(b *testing.B, cmd *exec.Cmd) {
	b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), "cpu-s")
	b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024, "peak-MiB")
}
