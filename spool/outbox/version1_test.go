package outbox

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/version1"
)

// newV1Outbox creates an empty outbox in the format of version 1.
func newV1Outbox(t *testing.T) (outboxDir, spool.SpoolID) {
	t.Helper()
	d, id := newOutboxDir(t), spool.NewSpoolID()
	d.mkdir(".relay", "claimed")
	d.mkdir(".relay", "dead")
	d.write(filepath.Join(".relay", "spool-id"), id.String()+"\n")
	return d, id
}

// writeV1Dead writes a dead letter as version 1 did, and returns its path.
func (d outboxDir) writeV1Dead(id spool.ID, name, text string, reason Reason) string {
	d.t.Helper()
	path := filepath.Join(".relay", "dead", id.FileName(name))
	d.write(path, text)
	encoded, err := json.Marshal(v1Reason(id, name, reason))
	if err != nil {
		d.t.Fatal(err)
	}
	d.write(path+".json", string(encoded))
	return path
}

// v1Reason returns the content of a reason file of version 1.
func v1Reason(id spool.ID, name string, reason Reason) any {
	return struct {
		version1.Header
		Reason
	}{version1.Header{Format: 1, ID: id.String(), Name: name}, reason}
}

// toPending routes a dead letter of version 1 to the collectors that lack it, or else to testQueue.
func toPending(c intake.File) intake.File {
	if len(c.Only) == 0 {
		return routeTo(testQueue)
	}
	var r intake.File
	for _, id := range c.Only {
		r.To = append(r.To, intake.Recipient{Queue: QueueName("c", id), Fixed: true})
	}
	return r
}

func TestV1DeadLettersKeepTheirReason(t *testing.T) {
	for _, name := range []string{"a", "a.json", "a.json.json", strings.Repeat("n", 195) + ".json"} {
		t.Run(name[:min(20, len(name))], func(t *testing.T) {
			d, spoolID := newV1Outbox(t)
			id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
			d.writeV1Dead(id, name, "text", Reason{Code: "bad-name", Pending: []string{"x"}})
			for range 2 {
				o := d.mustOpen()
				ds := mustListDead(t, o)
				if len(ds) != 1 || ds[0].ID != id || ds[0].Name != name || ds[0].Size != 4 || ds[0].Reason.Code != "bad-name" {
					t.Errorf("listed as %+v", ds)
				}
				want(t, "dead", o.Stats().Dead, 1)
				mustClose(t, o)
			}
			o := d.mustOpen()
			for _, n := range []int{1, 0} {
				if done, err := o.DeadLetters().Remove(t.Context(), AllDead, anyDead); done != n || err != nil {
					t.Errorf("removed %d, want %d: %v", done, n, err)
				}
			}
			want(t, "left", d.names(".relay", "dead"), []string(nil))
			want(t, "dead", o.Stats().Dead, 0)
		})
	}
}

func TestV1RetryOfUndeliveredFileFollowsRules(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	d.writeV1Dead(id, "a", "text", Reason{Code: "max-age", Cluster: "c", Pending: []string{"x"}})
	o := d.mustOpen()
	mustRetry(t, o, 1)
	it := mustPick(t, o, 1)[0]
	if it.FromVersion1() || it.Name != "a" || mustRead(t, o, it) != "text" {
		t.Errorf("retried as %+v", it)
	}
	want(t, "dead after the retry", d.names(".relay", "dead"), []string(nil))
	want(t, "dead", o.Stats().Dead, 0)
	mustRetry(t, o, 0)
	mustFinish(t, o, it)
}

func TestV1RetryGoesToPendingCollectors(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	archive := newOutboxDir(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	d.writeV1Dead(id, "a", "text", Reason{Code: "x", Cluster: "c", Delivered: []string{"x"}, Pending: []string{"y", "z"}})
	o := d.mustOpen(func(c *Config) { c.Archive = archive.path })
	mustRetry(t, o, 1)
	for _, name := range []string{"c@y", "c@z"} {
		wantNotArchivedYet(t, o, archive)
		q := mustQueue(t, o, name)
		items, err := q.Dequeue(t.Context(), 2)
		if err != nil || len(items) != 1 || !items[0].Fixed {
			t.Fatalf("%s has %+v, %v", name, items, err)
		}
		want(t, "text", mustReadIn(t, q, items[0]), "text")
		mustFinishIn(t, q, items...)
	}
	want(t, "archive", archive.names(), []string{"a"})
	want(t, "dead after the retry", d.names(".relay", "dead"), []string(nil))
}

func TestV1RetryWithoutKnownRecipientsFails(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	path := d.writeV1Dead(spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}, "a", "text", Reason{Code: "x", Delivered: []string{"x"}})
	o := d.mustOpen()
	if n, err := o.DeadLetters().Retry(t.Context(), AllDead, anyDead, toPending); n != 0 || err == nil {
		t.Error("retried although all collectors have the file")
	}
	d.remove(path + ".json")
	if n, err := o.DeadLetters().Retry(t.Context(), AllDead, anyDead, toPending); n != 0 || !errors.Is(err, version1.ErrReason) {
		t.Errorf("%d retried, %v, want ErrReason", n, err)
	}
	if ds := mustListDead(t, o); len(ds) != 1 || ds[0].Reason.Reason == "" {
		t.Errorf("listed as %+v", ds)
	}
}

func TestOpenRemovesOrphanedV1Reason(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	path := d.writeV1Dead(id, "a.json", "text", Reason{Code: "x"})
	d.rename(path, filepath.Join(".relay", "claimed", id.FileName("a.json"))) // simulates a crash before the rename into dead/
	o := d.mustOpen()
	want(t, "dead", d.names(".relay", "dead"), []string(nil))
	want(t, "dead", o.Stats().Dead, 0)
}

func TestV1ReasonIsDistinguishedFromJSONDeadLetter(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	path := d.writeV1Dead(id, "a.json", "text", Reason{Code: "x"})
	o := d.mustOpen()
	check := func(when string) {
		t.Helper()
		if ds := mustListDead(t, o); len(ds) != 1 || ds[0].Name != "a.json" {
			t.Errorf("%s: %+v", when, ds)
		}
	}
	// A payload that looks like the reason of another file with the same id.
	d.write(path, `{"format":1,"id":"`+id.String()+`","name":"a"}`)
	check("a payload that looks like a reason")
	d.write(path+".json", "{")
	check("a damaged reason")
	mustClose(t, o)
	o = d.mustOpen()
	check("after a reopen")
	if _, err := os.Stat(d.join(path + ".json")); err != nil {
		t.Errorf("the damaged reason is gone: %v", err)
	}
}

// A collector that already has such a file recognizes its id and responds with the earlier receipt.
func TestV1ClaimsKeepTheirIDs(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	d.mkdir(".relay", "claimed", "@x")
	files := []spool.ID{{Spool: spoolID, Epoch: 7, Seq: 1}, {Spool: spoolID, Epoch: 7, Seq: 2}, {Spool: spoolID, Epoch: 7, Seq: 3}}
	d.write(filepath.Join(".relay", "claimed", files[0].FileName("all")), "1")
	d.write(filepath.Join(".relay", "claimed", "@x", files[1].FileName("bound")), "2")
	d.write(filepath.Join(".relay", "claimed", files[2].FileName("waits")), "3")
	o := d.mustOpen()
	bound := ""
	admit := func(c intake.File) intake.File {
		switch c.Name {
		case "all":
			return routeTo("c@x", "c@y")
		case "bound":
			bound = c.Only[0]
			return routeTo(QueueName("c", bound))
		}
		return intake.File{Reason: intake.Unrouted("no cluster")}
	}
	adopt := func(restart bool) {
		t.Helper()
		for more := true; more; restart = false {
			var err error
			if more, err = o.Adopt(t.Context(), restart, admit); err != nil {
				t.Fatal(err)
			}
		}
	}
	adopt(false)
	want(t, "collector", bound, "x")
	x, y := mustQueue(t, o, "c@x"), mustQueue(t, o, "c@y")
	for q, ids := range map[*Queue][]spool.ID{x: files[:2], y: files[:1]} {
		items, err := q.Dequeue(t.Context(), 8)
		if err != nil {
			t.Fatal(err)
		}
		var got []spool.ID
		for _, it := range items {
			got = append(got, it.ID)
			if !it.FromVersion1() || !it.FromEarlierRun {
				t.Errorf("%+v is not flagged as a claim of version 1 from an earlier run", it)
			}
		}
		if !slices.Equal(got, ids) {
			t.Errorf("%s has %v, want %v", q.Name(), got, ids)
		}
		if isSettled(q, items[0]) {
			t.Errorf("the watermarks %v pass a pending file", watermarksOf(q, true))
		}
		mustFinishIn(t, q, items...)
	}
	if s := o.Stats(); s.Claimed != 1 || s.Waiting[intake.Unrouted("no cluster (claimed)")].N != 1 {
		t.Errorf("stats %+v", s)
	}
	admit = func(intake.File) intake.File { return routeTo("c@y") }
	adopt(false)
	if got, err := y.Dequeue(t.Context(), 8); err != nil || len(got) > 0 {
		t.Errorf("a waiting claim was routed again without restart: %v, %v", itemNames(got), err)
	}
	adopt(true)
	items, err := y.Dequeue(t.Context(), 8)
	if err != nil || len(items) != 1 || items[0].ID != files[2] {
		t.Fatalf("adopted %+v, %v", items, err)
	}
	mustFinishIn(t, y, items...)
	want(t, "claimed", o.Stats().Claimed, 0)
	if _, err := os.Stat(d.join(".relay", "old")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf(".relay/old was not removed: %v", err)
	}
}
