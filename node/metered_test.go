package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// sensorSite has the settings of the site in bucket-compare's workload "minute".
const sensorSite = `
name: site
data_dir: data
network: { token_file: secret, tunnel: false, servers: [ "https://hub:10088" ] }
uploaders: [ { spool: out, nexthop: [ { match: '', cluster: hub } ] } ]
`

// ipBytesOf estimates the IP bytes of small requests and responses. On an emulated link, a poll and a reading are four
// writes and seven packets, each with 52 bytes of headers.
func ipBytesOf(traffic simnet.Traffic) int { return traffic.Bytes + traffic.Writes*7*52/4 }

// The full form includes the hourly reports. The short form allows more, because its minutes may all have a poll.
func TestBytesOfOneReadingAMinute(t *testing.T) {
	t.Parallel()
	const warmUp = 3 // readings that open the connection, and let the first reports pass
	minutes, limit := tier.Sample(t, 8, 150), tier.Sample(t, 925, 914)
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		link := w.Host("site")
		link.SetDelay(wan.LTE().RoundTrip / 2)
		site := w.add("site", w.siteToken("site"), sensorSite)
		w.awaitOK(site)
		readings := wan.Readings(0, warmUp+minutes)
		for i, reading := range readings {
			if i == warmUp {
				link.TakeTraffic()
			}
			mustDrop(t, site.dir, reading.Name, string(reading.Data))
			time.Sleep(time.Minute)
		}
		traffic := link.TakeTraffic()
		each := ipBytesOf(traffic) / minutes
		t.Logf("%d IP bytes for each reading: %+v in %d minutes", each, traffic, minutes)
		if each > limit {
			t.Errorf("want at most %d", limit)
		}

		admin := hub.adminClient()
		nodetest.Within(t, 4*time.Minute, "the hub has the final totals", func() (bool, string) {
			time.Sleep(30 * time.Second)
			list, err := admin.Sites(t.Context())
			w.must(err)
			account := list.Sites[0].Spools[0].Account
			return account.Delivered == len(readings) && account.DeliveredBytes == wan.TotalBytes(readings), fmt.Sprintf("%+v", account)
		})
	})
}
