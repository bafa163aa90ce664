// Package systemtest tests bucket-relay as an operator runs it: as real processes, with real
// directories and sockets. It contains only tests. They use the built binary and public packages,
// never the internals of a node.
//
// # Harness
//
// TestMain builds the command with the Go toolchain, so the tests need nothing but Go. To test a
// prebuilt binary instead, set BUCKET_RELAY_BINARY to the path of a file named bucket-relay.
// BUCKET_RELAY_CRASHING_BINARY does the same for the build with the tag crashpoints.
//
//   - A process (harness_process_test.go) is a running program that a test can stop or kill.
//   - A world (harness_world_test.go) is a temporary directory with outboxes, inboxes and nodes.
//     It writes the configuration files of its nodes.
//   - harness_network_test.go adds members and client nodes, each on its own loopback address.
//   - A producer (harness_producer_test.go) writes sample files whose names determine their content.
//   - A reader (harness_reader_test.go) is the consumer of an inbox. It checks that no file was
//     lost, duplicated or truncated.
//   - A chain (harness_chain_linux_test.go) consists of machines that pass files on with each. A test can
//     destroy a machine with all its directories. The chain's oracle reports lost files and unflagged repeats.
//   - The other harness files provide steady traffic, faulty proxies and, for root, disks whose power
//     can be cut and hosts in network namespaces.
//
// A typical test:
//
//	w := newWorld(t)
//	in, out := w.inbox("c1", "json"), w.outbox("out", "json")
//	up, down := w.node("up", out), w.node("down", in)
//	down.startReady()
//	up.startReady()
//	r := readInbox(t, in.dir, nil)
//	s := newSamples(1)
//	newProducer(t, out.dir, s).drop(100)
//	up.kill()
//	up.start()
//	r.await(time.Minute, s.made())
//	r.check(s.made())
//
// Wait for a condition with nodetest.Within, never with a sleep. If the check starts a process, use
// pollCommand.
//
// Take ports from freePort. It uses 12000–21999, because other packages are tested at the same time:
// nodetest.FreePort uses 4000–9999, the command's scripts use 11000–11999, and the demo's tests and
// the benchmark use higher ports.
//
// # Tiers
//
// A test declares its tier with package tier, in its first statement.
//
//   - Standard tests cover authorization, the data that two releases stored (testdata/released), and a
//     sample of the crash points and of the random kills. They need only Go. A new test is standard if it
//     costs less than about a second of CPU time.
//   - tier.Quick adds a few of them to make test, such as the main job in failover_test.go.
//   - tier.Full marks tests that are slower or need another program. BUCKET_RELAY_FULL=1 enables them,
//     and replaces each sample by its full form. BUCKET_RELAY_SEED repeats the random choices of a logged seed.
//   - tier.Measured marks the tests that enforce a limit on time or cost. They need an idle machine.
//   - The build tag root adds the tests that mount file systems and create network namespaces.
//   - tier.Gate adds a full or root test to CI's gate.
//
// Some full tests are skipped unless a variable names the programs that they run:
//
//   - BUCKET_RELAY_RELEASED=$(.ci/released) names the previous release, for the TestReleased* that run it.
//   - BUCKET_RELAY_HAPROXY names the binary of HAProxy, for the tests in proxy_test.go.
//   - BUCKET_RELAY_ORIGINAL names a checkout of bucket-relay for Node.js, with lib and node_modules, for the
//     tests TestNodeJS*. The default is ../shared/original. They also need node in PATH. The tests TestLegacy* use
//     fakes instead.
//
// With -race, the nodes are built with the race detector too. newWorld then skips its test, and
// newRaceWorld does not.
//
// # Adding a crash point
//
// A crash point is a named place in the code at which a test can make the process die.
//
//  1. Declare a CrashPoint constant in spool/disk/crash.go. Call disk.Crash with it directly after
//     the step. The call does nothing unless the binary is built with the tag crashpoints.
//  2. Add the point to crashCases in crashpoint_test.go. Name the node that reaches it, the files that
//     must be on disk at that moment, and a scenario that leads there.
//  3. Add it to powerCutCases in powercut_steps_root_test.go, which cuts the power at each point.
//  4. Run go test -run 'TestEveryCrashPoint/NAME' in this directory.
//
// The tests fail if a declared point is missing from either table or is never reached. The points of
// fetch are in spool/disk/crash_fetch.go, and crashpoint_fetch_test.go covers them without a table.
// powercut_copy_root_test.go does the same for crash_copy.go.
package systemtest
