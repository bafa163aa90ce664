package site

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestDailyBytesOfAccounts(t *testing.T) {
	for name, c := range map[string]struct {
		account     func(minute int) httpapi.Account
		least, most int
	}{
		"idle":            {func(int) httpapi.Account { return httpapi.Account{Delivered: 9} }, 1, 600},
		"a file a minute": {func(m int) httpapi.Account { return httpapi.Account{Delivered: m} }, 50_000, 100_000},
		"one endless upload": {func(m int) httpapi.Account {
			return httpapi.Account{ToGo: 1, ToGoBytes: 1e12, SentBytes: int64(m) * 6e7, BytesPerS: 1e6}
		}, 600_000, 900_000},
	} {
		t.Run(name, func(t *testing.T) {
			d := simulateDay(t, func(m int) []httpapi.Spool {
				out := outboxOf(httpapi.StatusOK, 0, 0)
				out.Account = new(c.account(m))
				out.LeftOut = []httpapi.LeftOut{{Kind: "hidden", Reason: "is hidden", Entries: 2, Sample: fmt.Sprint(".", m%2)}}
				return []httpapi.Spool{out}
			})
			if d.bytes < c.least || d.bytes > c.most {
				t.Errorf("want %d to %d bytes", c.least, c.most)
			}
		})
	}
}

func TestReportedAccountIsBoundedAndAddsUp(t *testing.T) {
	long := strings.Repeat("x\n", 1000)
	report := ReportOf(httpapi.Status{}, []httpapi.Spool{{
		Kind: httpapi.KindOutbox, Copy: &httpapi.Copy{Path: long},
		Account: &httpapi.Account{Delivered: -1, DeliveredBytes: math.MaxInt64, ToGoBytes: 5, SentBytes: 9},
		LeftOut: slices.Repeat([]httpapi.LeftOut{{Kind: long, Reason: long, Sample: long, Entries: 2}}, 50),
	}})
	got, entries := report.Spools[0], 0
	for _, l := range got.LeftOut {
		entries += l.Entries
	}
	if entries != 100 || sizeOf(report) > 2500 || !reflect.DeepEqual(report, report.Bounded()) {
		t.Errorf("%d entries in %d bytes: %+v", entries, sizeOf(report), got)
	}
	if sent, total := got.Account.Bytes(); sent != total || total < 0 || got.Account.Delivered != 0 {
		t.Errorf("got %+v", *got.Account)
	}
}
