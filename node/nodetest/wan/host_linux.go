package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	deviceName      = "wan0"
	subnet          = "10.77.0.0/24"
	threadNamespace = "/proc/thread-self/ns/net"
)

// hostSetup is input for ip -batch. The route selects CUBIC, the default of most distributions,
// so that results do not depend on the machine's default. The route overrides a TCP_CONGESTION
// option that is set before a socket connects. Setting the option afterwards works.
const hostSetup = `link set lo up
address add %[1]s/32 dev %[2]s
link set %[2]s up txqueuelen 10000
route add ` + subnet + ` dev %[2]s congctl cubic
`

// Host is one end of a link: a network namespace with a loopback interface and the link's device.
// It shares the file system with the caller. Its methods are safe for concurrent use.
type Host struct {
	Address string // CentreAddress or SiteAddress

	namespace *os.File
	device    *os.File
}

func openHost(address string) (*Host, error) {
	h := &Host{Address: address}
	err := inNamespace(func() error { return os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWNET)) }, func() (err error) {
		h.namespace, err = os.Open(threadNamespace)
		if err != nil {
			return err
		}
		h.device, err = openTUN()
		return err
	})
	if err != nil {
		// either may be nil
		_ = h.namespace.Close()
		_ = h.device.Close()
		return nil, err
	}
	setup := h.Command(context.Background(), "ip", "-batch", "-")
	setup.Stdin = strings.NewReader(fmt.Sprintf(hostSetup, address, deviceName))
	if out, err := setup.CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("configure %s: %w: %s", deviceName, err, out), h.close())
	}
	return h, nil
}

// UseBBR makes the host's new connections use BBR instead of CUBIC.
func (h *Host) UseBBR(ctx context.Context) error {
	out, err := h.Command(ctx, "ip", "route", "change", subnet, "dev", deviceName, "congctl", "bbr").CombinedOutput()
	if err != nil {
		return fmt.Errorf("select BBR, which needs the module tcp_bbr: %w: %s", err, out)
	}
	return nil
}

// Prefix returns the words that make a command line run on the host. The program replaces the
// prefix's process, so signals reach it directly.
func (h *Host) Prefix() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), h.namespace.Fd()), "--"}
}

// Command is like [exec.CommandContext] for a program that runs on the host.
func (h *Host) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	line := append(append(h.Prefix(), name), args...)
	return exec.CommandContext(ctx, line[0], line[1:]...)
}

// Do calls f on a thread in the host's namespace. Sockets that f opens belong to the host and can
// be used anywhere afterwards. Goroutines that f starts are not on the host.
func (h *Host) Do(f func() error) error {
	return inNamespace(func() error { return setNamespace(h.namespace) }, f)
}

// DialContext connects from the host. address must have an IP address, not a name.
func (h *Host) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	// The resolver would run on other threads, outside the namespace.
	if host, _, _ := net.SplitHostPort(address); net.ParseIP(host) == nil {
		return nil, fmt.Errorf("dial %s: not an IP address and port", address)
	}
	err = h.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Listen listens on a TCP port on all addresses of the host. Port 0 selects a free port.
func (h *Host) Listen(port int) (ln net.Listener, err error) {
	err = h.Do(func() (err error) {
		ln, err = net.ListenTCP("tcp4", &net.TCPAddr{Port: port})
		return err
	})
	return ln, err
}

func (h *Host) close() error {
	return errors.Join(h.killProcesses(), h.device.Close(), h.namespace.Close())
}

// killProcesses kills the processes in the namespace. All of them were started through h, but the
// caller cannot track processes that leave their group, such as the sessions of sshd.
func (h *Host) killProcesses() error {
	own, err := h.namespace.Stat()
	if err != nil {
		return err
	}
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		if other, err := os.Stat("/proc/" + e.Name() + "/ns/net"); err == nil && os.SameFile(own, other) {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have exited
		}
	}
	return err
}

// inNamespace calls enter and then f on one thread, and moves the thread back to its namespace.
func inNamespace(enter, f func() error) error {
	result := make(chan error, 1)
	go func() { result <- visitNamespace(enter, f) }()
	return <-result
}

// visitNamespace moves the goroutine's thread with enter, calls f, and moves the thread back. If the thread cannot move
// back, it stays locked and exits with the goroutine.
func visitNamespace(enter, f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer func() {
		if setNamespace(home) == nil {
			runtime.UnlockOSThread()
		}
		_ = home.Close()
	}()
	if err := enter(); err != nil {
		return err
	}
	return f()
}

func setNamespace(namespace *os.File) error {
	return os.NewSyscallError("setns", unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET))
}

// openTUN creates the link's device in the thread's namespace. Each read or write is one packet.
func openTUN() (*os.File, error) {
	request, err := unix.NewIfreq(deviceName)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("create %s: %w", deviceName, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), deviceName), nil
}
