// Package page serves a node's web page, which shows the state of the whole network, searches for
// files, and offers operator actions.
//
// [New] returns the handler, which gets its data from a [Network]. Like the command-line tools, the
// page makes changes through the HTTP API, with the rights of the viewer. It gets its display data
// from two private endpoints, which change with the page and are not meant for other programs:
//
//	GET /page/network.json?nodes&clusters&dead&pauses   a View: totals, and a page of each list
//	GET /page/rows.json?cluster|node&from               the rows below one cluster or node
//
// All viewers share data that is cached for two seconds, and a list has at most 100 rows. The cost
// of the page therefore does not grow with the number of viewers or collectors.
package page
