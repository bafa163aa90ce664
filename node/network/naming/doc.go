// Package naming owns the names of a network's present and former nodes and collectors. Tables, queues and the
// history refer to both by id.
//
// A node has one [Book]. It combines what the network lists now with three files, whose formats package datadir shows:
//
//	<data_dir>/node-names.json         the last name of each node
//	<data_dir>/listed-collectors.json  the cluster and node of each collector in the table, and since when it is active
//	<data_dir>/former-collectors.json  the cluster, node name and token of each collector that has left the table
//
// The package does not choose names: package fleet assigns those of sites. It does not write messages either, but
// hands out [httpapi.CollectorNames] for them.
package naming
