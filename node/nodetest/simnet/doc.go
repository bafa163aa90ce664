// Package simnet is an in-memory network on which whole nodes run in simulated time. A slow machine cannot fail a
// test that runs on it, and waiting costs only the work that the nodes do in the meantime.
//
// [Test] runs a test in a testing/synctest bubble with a new [Network]. The network has hosts with their own
// addresses, ports and loopback interface. Each [Host] is a [dial.Stack] with TCP, UDP and name lookups. The network can
// delay traffic, cut it, and reset connections.
//
//	simnet.Test(t, func(t *testing.T) {
//		network := simnet.Of(t)
//		env := node.Environment{Machine: network.Host("hub").Machine(), Poller: simnet.Poll}
//		…
//		network.Isolate("hub")
//		time.Sleep(time.Hour)
//		network.Heal()
//	})
//
// A test that needs only one host uses [Machine], [Listen], [Dial], [Serve] and [Client] with loopback addresses.
// Outside of Test these functions use the kernel, so one helper serves simulated and real tests.
//
// # What is simulated
//
// A connection has Linux's buffers, half-close, resets and errors. Data that a cut holds back arrives when the cut
// heals. There is no limit on bandwidth, no packet loss on connections, and no TCP keep-alive; package wan tests those
// with the kernel. Hosts have addresses in 192.0.2.0/24, which is reserved for documentation.
// [Host.As] opens sockets as another user.
//
// # Rules of a bubble
//
// The clock starts in the year 2000, and advances only while every goroutine waits for a channel, a timer, a
// [sync.Cond] or a [sync.WaitGroup].
//
//   - A wait for a real socket, pipe or process stops the clock.
//   - So does a wait for a [sync.Mutex]. The test hangs if the holder of that mutex needs time to pass. A lock that is
//     held across a timeout or a request must therefore be a longlock.Mutex.
//   - The disk is real and takes no simulated time. The kernel gives files the real time; see [os.Chtimes].
//   - Call t.Run, t.Parallel and package tier outside of Test.
package simnet
