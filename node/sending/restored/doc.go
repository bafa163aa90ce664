// Package restored keeps a member from routing files by a table that lacks the newer inboxes.
//
// When a member enters a new generation of its network, its [Hold] keeps the files of mode all in their outboxes until
// the sites have reported and no adoption is pending. If an inbox returns after that, the Hold reports the period that
// the inbox has missed. In this package, a restore is also a recovery or an adoption.
//
//	restore.json   {"version":1,"generation":1798371000000000,"saved":"…","started":"…","released":"…","ended":true,
//	                "resumed":["/srv/out"],"awaited":{"83a64e97-… prices":{…}},"gaps":{"c-1f0a…":{…}}}
//
// The package neither routes files nor adopts sites.
package restored
