// Package wan emulates a slow, distant or unreliable link for tests and benchmarks.
//
// [Open] creates two network namespaces and forwards IPv4 packets between a TUN device in each, so
// both ends use the kernel's TCP. The namespaces have no other route, and therefore no way to reach
// the host or its network.
//
//	Site 10.77.0.2 ── buffer, rate, delay, loss ── optional NAT ── Centre 10.77.0.1
//
// Packets for other addresses in 10.77.0.0/24 cross the link and get no response. A [Profile]
// describes the link. A [Link] counts bytes, and simulates outages and NAT rebinding. A [Host] runs
// programs and opens sockets at one end. [Readings], [Logs] and [Incompressible] generate payloads.
//
// A Link needs Linux, root, ip (iproute2) and nsenter (util-linux). It does not need tc netem, which
// some kernels lack. Any number of links can be open at once. The namespaces have no names, so the
// kernel removes them when the last process that uses them exits, even after a crash.
//
// The link does not reorder, duplicate or corrupt packets, and it has no jitter. Losses are
// independent of each other.
package wan
