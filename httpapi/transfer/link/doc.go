// Package link defines the interface through which a sender delivers files to one collector.
//
// A [Link] sends [Offer] values to the collector at one [Endpoint] and learns the collector's
// [Capabilities] as it goes. A file that gets no receipt gets an [Error], whose [Outcome] says
// whether the collector may have published it. An [Opener] creates links, and a [RateLimit] or
// [WithStandby] wraps an Opener.
//
// This package holds only the interface and its values, and performs no network or disk I/O.
// Package node/sending/httplink implements the interface over HTTP, and node/nodetest/linktest is the conformance
// suite for implementations. Queues, retries and backoff belong to the caller.
package link
