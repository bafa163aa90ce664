package fleet

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyDeviceNeedsItsRecordAndNoOtherUnderItsName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBook()
		want := func(when, node string, wantOnly, wantErr bool) {
			t.Helper()
			if isOnly, err := b.isOnlyDevice(node, "shop"); isOnly != wantOnly || (err != nil) != wantErr {
				t.Errorf("%s: got %t, %v", when, isOnly, err)
			}
		}
		b.RecordContact(contactOf("other", "", "van"))
		b.SetEpoch("first leader", 0)
		time.Sleep(catchUpTime)
		want("without a record", "first", false, true)
		b.RecordContact(contactOf("first", "", "shop"))
		want("with a record", "first", true, false)
		b.SetEpoch("next leader", 0)
		want("before the other members have shared their records", "first", false, true)
		time.Sleep(catchUpTime)

		b.RecordContact(contactOf("second", "", "shop"))
		want("after another device", "second", false, false)
		b.Remove("first")
		records, _, _ := b.since(0)
		b = newBook()
		b.Merge(records)
		want("after its removal, on another member", "second", false, false)
	})
}
