package wine

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The programs of Debian's packages. The wrappers in /usr/bin would ask for the 32-bit Wine.
const (
	loader   = "/usr/lib/wine/wine64"
	server   = "/usr/lib/wine/wineserver64"
	compiler = "x86_64-w64-mingw32-gcc"
)

func checkTools() error {
	for _, tool := range []string{loader, server, compiler, "unshare", "setarch"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w; install the packages wine, wine64, gcc-mingw-w64-x86-64-win32 and iproute2", err)
		}
	}
	return nil
}

// Build builds a package as the Windows program exe, with the flags of a release.
func Build(exe, pkg string) error { return goForWindows("build", "-ldflags=-s -w", "-o", exe, pkg) }

// BuildTest builds the tests of a package as the Windows program exe.
func BuildTest(exe, pkg string) error { return goForWindows("test", "-c", "-vet=off", "-o", exe, pkg) }

// BuildMock builds the program behind [Prefix.Hold], [Prefix.Scan] and [Prefix.List]. dir is the directory from [Isolate].
func BuildMock(dir string) error {
	return Build(filepath.Join(dir, mockName), "github.com/bucket-relay/bucket-relay/node/nodetest/wine/mock")
}

func goForWindows(verb string, args ...string) error {
	// Version stamping needs git, and fails in a work tree that belongs to another user.
	cmd := exec.Command("go", append([]string{verb, "-trimpath", "-buildvcs=false"}, args...)...)
	cmd.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	return runTool(cmd)
}

//go:embed shim/shim.c
var shimSource string

// The files in the directory of the run.
const (
	shimName = "bcryptprimitives.dll"
	mockName = "mock.exe"
)

func buildShim(dir string) error {
	cmd := exec.Command(compiler, "-shared", "-nostdlib", "-O", "-Wall", "-Werror", "-Wl,--entry,DllMain",
		"-o", filepath.Join(dir, shimName), "-x", "c", "-", "-lkernel32", "-ladvapi32", "-lntdll")
	cmd.Stdin = strings.NewReader(shimSource)
	return runTool(cmd)
}

func runTool(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
