// Package metrics exports the state of a node to Prometheus.
//
// [Collector] computes every series at scrape time from the types of the admin API, and keeps no state.
// families.go, sites.go, stages.go and expect.go declare the metrics, and `go generate ./httpapi` writes their
// table in the manual.
package metrics
