//go:build shares && linux

package sharetest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const repository = "../../.."

var inGuest = flag.Bool("guest", false, "the binary runs in the virtual machine, and may change the system")

func TestMain(m *testing.M) {
	flag.Parse()
	if !*inGuest {
		exitOnError(runInGuest())
		return
	}
	exitOnError(execute("bash", "prepare.sh"))
	syscall.Umask(0) // the nodes' user may change what the tests create
	m.Run()
}

func exitOnError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "sharetest:", err)
		os.Exit(1)
	}
}

// runInGuest runs this binary again in the virtual machine.
func runInGuest() (err error) {
	job, err := os.MkdirTemp("", "sharetest-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(job)) }()
	if err := fillJob(job); err != nil {
		return err
	}
	// The tests mostly wait. A -parallel flag overrides this default.
	args := []string{job, "./" + filepath.Base(os.Args[0]), "-guest", "-test.parallel=16"}
	for _, arg := range os.Args[1:] {
		if !strings.HasPrefix(arg, "-test.testlogfile=") { // a path of the host; without the file, go test caches no result
			args = append(args, arg)
		}
	}
	guest := exec.Command(repository+"/.ci/guest/run", args...)
	guest.Stdout, guest.Stderr = os.Stdout, os.Stderr
	return guest.Run()
}

// fillJob copies the files that the guest needs into a directory.
func fillJob(job string) error {
	needed, err := filepath.Glob(repository + "/deploy/*.service")
	if err != nil {
		return err
	}
	needed = append(needed, os.Args[0], "testdata/prepare.sh", "testdata/pc.py",
		repository+"/deploy/packages/sysusers.conf", repository+"/deploy/manual/tasks/shares.md")
	if err := execute("cp", append(needed, job)...); err != nil {
		return err
	}
	program := filepath.Join(job, "bucket-relay")
	if built := os.Getenv("BUCKET_RELAY_BINARY"); built != "" {
		return execute("cp", built, program)
	}
	return execute("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "..")
}
