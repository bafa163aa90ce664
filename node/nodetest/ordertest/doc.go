// Package ordertest tests ordered delivery across two hops, with faults at the steps of the disks and
// the network. It contains only tests. They connect the real outbox, uploader, HTTP link, collector,
// inbox and `each` in one process, so that package disktest can fail their disk operations.
//
// The standard tier runs one seed, and a full run three. BUCKET_RELAY_SEEDS sets another number of seeds,
// and BUCKET_RELAY_SEED runs a single one. A seed fixes the files and the random choices, but not the
// interleaving of goroutines.
package ordertest
