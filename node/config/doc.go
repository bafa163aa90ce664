// Package config makes one checked [Config] out of a file, the environment and flags.
//
// [Load] does it all and reports every mistake at once as [Problems], each with its place
// and a remedy. [Explain] and [RunTests] tell where files would go, [InForce] what a
// running node can take over.
//
// Each section of the file has a Go file of its own, with the type, its keys, their defaults and
// what is checked of them: network.go, uploader.go, collector.go, clusters.go, and route.go for the
// tests; config.go has what stands at the top. The table of a static network is read by static.go.
//
// The package runs nothing and writes nothing.
package config
