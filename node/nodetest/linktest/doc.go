// Package linktest is the conformance suite for implementations of [link.Link].
//
// [Run] checks one implementation against one kind of [Collector]. [StartCollector] runs the real
// collector endpoint with a real inbox, and [StartLegacyCollector] runs a server that behaves like
// the collector of bucket-relay for Node.js. Both listen on the loopback interface of
// [simnet.Machine], and both can lose or withhold their responses.
package linktest
