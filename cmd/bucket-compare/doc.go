// Command bucket-compare measures bucket-relay against other tools on Linux, and prints Markdown tables.
// `make benchmarks` builds and runs it, and deploy/manual/reference/benchmarks.md describes the methods.
//
// The packages internal/local, internal/links, internal/pool and internal/farm implement the subcommands, and
// internal/harness has their common parts.
//
// This is a separate module, so that the product does not depend on the other tools. It imports only the link emulator
// from the main module, and runs the relay as a program.
package main
