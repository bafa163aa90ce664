package systemtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const (
	// repoRoot is the root of the repository, relative to this package.
	repoRoot = "../../.."

	// relayPackage is the directory of the command under test.
	relayPackage = ".."

	// binaryVar names a prebuilt bucket-relay to test instead of building one.
	binaryVar = "BUCKET_RELAY_BINARY"

	// crashingVar names a prebuilt bucket-relay with the tag crashpoints.
	crashingVar = "BUCKET_RELAY_CRASHING_BINARY"
)

// TestMain sets these before any test runs.
var (
	binDir    string // holds the binaries that the tests build
	relayPath string // the binary under test
)

func TestMain(m *testing.M) {
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, "systemtest:", err)
		os.Exit(1)
	}
}

// runTests builds bucket-relay and runs the tests. The testing package turns their result into the
// exit code when TestMain returns.
func runTests(m *testing.M) (err error) {
	// The tests mostly wait, so more of them run at once than there are processors.
	// A -parallel flag overrides this default.
	if err := flag.Set("test.parallel", strconv.Itoa(4*runtime.GOMAXPROCS(0))); err != nil {
		return err
	}
	if binDir, err = os.MkdirTemp(binParent(), "bucket-relay-test-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(binDir)) }()

	switch prebuilt := os.Getenv(binaryVar); {
	case prebuilt != "":
		relayPath, err = filepath.Abs(prebuilt)
	case tier.UnderRace():
		relayPath, err = buildRelay("bucket-relay", "-race")
	default:
		relayPath, err = buildRelay("bucket-relay")
	}
	if err != nil {
		return err
	}
	// Shell commands taken from the manual call bucket-relay by name.
	if err := os.Setenv("PATH", filepath.Dir(relayPath)+string(os.PathListSeparator)+os.Getenv("PATH")); err != nil {
		return err
	}
	m.Run()
	return nil
}

// binParent returns the work directory of go test, which go test removes even after a panic or a
// timeout. For a test binary that was started directly it returns "", the default temporary directory.
func binParent() string {
	if self, err := os.Executable(); err == nil && strings.Contains(self, "go-build") {
		return filepath.Dir(self)
	}
	return ""
}

// buildRelay builds the command into binDir and returns the path of the binary.
func buildRelay(name string, flags ...string) (string, error) {
	bin := filepath.Join(binDir, name)
	if runtime.GOOS == "windows" {
		bin += ".exe"
	}
	// Version stamping needs git, and fails in a work tree that belongs to another user.
	args := append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin}, flags...)
	if out, err := exec.Command("go", append(args, relayPackage)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", name, err, out)
	}
	return bin, nil
}

// relayBinary returns the path of the binary under test.
func relayBinary(t testing.TB) string {
	t.Helper()
	if err := trackInputs(); err != nil {
		t.Fatal(err)
	}
	return relayPath
}

// crashBinary returns the path of bucket-relay built with crash points. Unless it is prebuilt, the
// first call builds it.
func crashBinary(t testing.TB) string {
	t.Helper()
	bin, err := buildWithCrashPoints()
	if err := errors.Join(err, trackInputs()); err != nil {
		t.Fatal(err)
	}
	return bin
}

var buildWithCrashPoints = sync.OnceValues(func() (string, error) {
	if prebuilt := os.Getenv(crashingVar); prebuilt != "" {
		bin, err := filepath.Abs(prebuilt)
		if err == nil {
			_, err = os.Stat(bin) // go test records it as an input
		}
		return bin, err
	}
	return buildRelay("bucket-relay-crashing", "-tags", "crashpoints")
})

// trackInputs makes go test discard its cached result when the product changes.
//
// The tests import little of the product, so most changes leave the test binary as it is. However,
// go test also records the files and environment variables that a test uses, and an opened directory
// counts with the size and modification time of every entry. Recording starts in m.Run, so TestMain
// cannot do this.
var trackInputs = sync.OnceValue(func() error {
	if os.Getenv(binaryVar) != "" {
		if _, err := os.Stat(relayPath); err != nil || os.Getenv(crashingVar) != "" {
			return err // no binary is built from the sources
		}
	}
	const format = `{{if and .Module .Module.Main}}{{$dir := .Dir}}{{println .Module.GoMod}}{{println $dir}}` +
		`{{range .EmbedFiles}}{{$dir}}/{{println .}}{{end}}{{end}}`
	out, err := exec.Command("go", "list", "-buildvcs=false", "-deps", "-tags", "crashpoints", "-f", format, relayPackage).Output()
	if err != nil {
		return fmt.Errorf("list the sources of bucket-relay: %w", err)
	}
	for line := range strings.Lines(string(out)) {
		path := strings.TrimSpace(line)
		if path == "" {
			continue
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		_ = f.Close() // nothing was written
	}
	return nil
})
