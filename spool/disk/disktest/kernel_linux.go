package disktest

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// RemoveSystemCall makes a system call fail with ENOSYS, as on an older kernel. It affects only the calling
// goroutine, until that ends.
func RemoveSystemCall(t *testing.T, number uint32) {
	t.Helper()
	filterSystemCalls(t, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	})
}

// RejectRenameFlags makes every rename with a flag fail with EINVAL, as on OpenZFS before 2.2. It affects only the
// calling goroutine, until that ends, and the processes that the goroutine starts.
func RejectRenameFlags(t *testing.T) {
	t.Helper()
	const fifthArgument = 48 // the offset of its lower half in struct seccomp_data, on a little-endian machine
	filterSystemCalls(t, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_RENAMEAT2, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: fifthArgument},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EINVAL)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	})
}

// RerunWithoutRenameFlags runs other tests of the package in a new process, to all of which [RejectRenameFlags] applies.
// It fails unless each of them passes.
func RerunWithoutRenameFlags(t *testing.T, tests ...string) {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	RejectRenameFlags(t)
	output, err := exec.CommandContext(t.Context(), program, "-test.v", "-test.run=^("+strings.Join(tests, "|")+")$").CombinedOutput()
	for _, test := range tests {
		if err != nil || !strings.Contains(string(output), "--- PASS: "+test+" ") {
			t.Fatalf("not all of %v have passed (%v):\n%s", tests, err, output)
		}
	}
}

func filterSystemCalls(t *testing.T, filter []unix.SockFilter) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so the thread and its filter end with the goroutine
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		t.Skipf("needs seccomp filters: %v", errno)
	}
}
