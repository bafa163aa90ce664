// Package audit lists the deliveries that the histories of a network's nodes record.
//
// A [HistoryReader] turns one node's history into pages. [Merge] combines the records of several nodes by
// time. The sender and the collector both record a delivery, and Merge yields the earlier record.
// Either node is therefore enough to prove a delivery, even if the other has lost its disk.
//
// Nodes exchange pages and not streams. A merge may leave one node's records unread for a long time,
// which would block a stream, and each page has an ordinary timeout. Package overview fetches them.
package audit
