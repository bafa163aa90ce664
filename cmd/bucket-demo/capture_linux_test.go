package main

import (
	"net"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// packetCapture records all traffic on the test's own docker bridge.
type packetCapture struct {
	t      *testing.T
	socket *os.File
	done   chan struct{}
	frames [][]byte // owned by loop until done is closed
}

// startCapture starts recording. It needs root.
func startCapture(t *testing.T, bridge string) *packetCapture {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("packet capture needs root")
	}
	on, err := net.InterfaceByName(bridge)
	if err != nil {
		t.Fatal(err)
	}
	// With protocol 0, the socket receives nothing until it is bound to the bridge.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := &packetCapture{t: t, socket: os.NewFile(uintptr(fd), bridge), done: make(chan struct{})}
	t.Cleanup(func() { _ = r.socket.Close() })
	const everything = unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8 // network byte order
	for _, err := range []error{
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20),
		unix.SetsockoptPacketMreq(fd, unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, &unix.PacketMreq{Ifindex: int32(on.Index), Type: unix.PACKET_MR_PROMISC}),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: everything, Ifindex: on.Index}),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	go r.loop()
	return r
}

func (r *packetCapture) loop() {
	defer close(r.done)
	buf := make([]byte, 1<<17)
	for {
		n, err := r.socket.Read(buf)
		if err != nil {
			return // closed by stop
		}
		r.frames = append(r.frames, slices.Clone(buf[:n]))
	}
}

// stop ends the capture. It returns the traffic between hosts, and all other traffic.
func (r *packetCapture) stop(hosts []string) (between, others []byte) {
	r.t.Helper()
	if err := r.socket.Close(); err != nil {
		r.t.Fatal(err)
	}
	<-r.done
	const header, from, to, end = 14, 26, 30, 34 // offsets in an Ethernet frame with IPv4
	for _, f := range r.frames {
		if len(f) > end && slices.Contains(hosts, net.IP(f[from:to]).String()) && slices.Contains(hosts, net.IP(f[to:end]).String()) {
			between = append(between, f[header:]...)
		} else {
			others = append(others, f...)
		}
	}
	return between, others
}
