package outbox

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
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
	return oldReason{Format: 1, ID: id.String(), Name: name, Reason: reason}
}

// toPending routes an old file to the collectors that lack it, or else to testQueue.
func toPending(f OldFile) (to []intake.Recipient, _ intake.Reason) {
	if len(f.Collectors) == 0 {
		return routeTo(testQueue).To, intake.Reason{}
	}
	for _, id := range f.Collectors {
		to = append(to, intake.Recipient{Queue: QueueName("c", id), Fixed: true})
	}
	return to, intake.Reason{}
}

func withRoute(route OldRoute) func(*Config) { return func(c *Config) { c.RouteOld = route } }

func noRoute(why intake.Reason) OldRoute {
	return func(OldFile) ([]intake.Recipient, intake.Reason) { return nil, why }
}

func TestOldDeadLettersKeepTheirReason(t *testing.T) {
	for _, name := range []string{"a", "a.json", "a.json.json", strings.Repeat("n", 195) + ".json"} {
		t.Run(name[:min(20, len(name))], func(t *testing.T) {
			d, spoolID := newV1Outbox(t)
			d.writeV1Dead(spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}, name, "text", Reason{Code: "bad-name", Pending: []string{"x"}})
			for range 2 {
				o := d.mustOpen(withRoute(toPending))
				ds := mustListDead(t, o)
				if len(ds) != 1 || ds[0].Queue != testQueue || ds[0].Name != name || ds[0].Size != 4 || ds[0].Reason.Code != "bad-name" {
					t.Errorf("listed as %+v", ds)
				}
				want(t, "dead", o.Stats().Dead, 1)
				want(t, "entries", len(d.names(".relay", "dead")), 1)
				mustClose(t, o)
			}
			o := d.mustOpen()
			mustRetry(t, o, 1)
			it := mustPick(t, o, 1)[0]
			if it.Name != name || mustRead(t, o, it) != "text" {
				t.Errorf("retried as %+v", it)
			}
			want(t, "dead", o.Stats().Dead, 0)
		})
	}
}

// Without a rule, the reason names the queues.
func TestOldDeadLetterIsRetriedForPendingCollectors(t *testing.T) {
	for name, route := range map[string]OldRoute{"with a rule": toPending, "without a rule": noRoute(intake.NoRule)} {
		t.Run(name, func(t *testing.T) {
			d, spoolID := newV1Outbox(t)
			archive := newOutboxDir(t)
			id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
			d.writeV1Dead(id, "a", "text", Reason{Code: "x", Cluster: "c", Delivered: []string{"x"}, Pending: []string{"y", "z"}})
			o := d.mustOpen(withRoute(route), func(c *Config) { c.Archive = archive.path })
			mustRetry(t, o, 2)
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
			want(t, "dead", o.Stats().Dead, 0)
		})
	}
}

func TestOldDeadLetterWaitsForTheTable(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	d.writeV1Dead(spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}, "a", "text", Reason{Code: "x", Cluster: "c", Pending: []string{"x"}})
	o := d.mustOpen(withRoute(noRoute(intake.Reason{Kind: intake.UnknownCluster, Text: "unknown"})))
	want(t, "waiting", o.Stats().Waiting[intake.Unrouted("unknown (dead letter)")].N, 1)
	want(t, "can convert", o.CanConvert(toPending), true)
	mustClose(t, o)
	want(t, "dead", d.mustOpen(withRoute(toPending)).Stats().Dead, 1)
}

func TestOldDeadLetterWithoutKnownRecipientsIsInDoubt(t *testing.T) {
	for name, damage := range map[string]func(d outboxDir, reason string){
		"all have it":    func(outboxDir, string) {},
		"missing reason": func(d outboxDir, reason string) { d.remove(reason) },
		"damaged reason": func(d outboxDir, reason string) { d.write(reason, "{") },
	} {
		t.Run(name, func(t *testing.T) {
			d, spoolID := newV1Outbox(t)
			path := d.writeV1Dead(spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}, "a.json", "text", Reason{Code: "x", Delivered: []string{"x"}})
			damage(d, path+".json")
			ds := mustListDead(t, d.mustOpen(withRoute(toPending)))
			if len(ds) != 1 || ds[0].Name != "a.json" || ds[0].Reason.Reason == "" || !ds[0].Reason.InDoubt {
				t.Errorf("listed as %+v", ds)
			}
		})
	}
}

func TestOpenRemovesOrphanedOldReason(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	path := d.writeV1Dead(id, "a.json", "text", Reason{Code: "x"})
	d.rename(path, filepath.Join(".relay", "claimed", id.FileName("a.json"))) // simulates a crash before the rename into dead/
	o := d.mustOpen()
	want(t, "dead", d.names(".relay", "dead"), []string(nil))
	want(t, "dead", o.Stats().Dead, 0)
}

func TestOldDeadLetterMayLookLikeAReason(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	id := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}
	d.writeV1Dead(id, "a.json", `{"format":1,"id":"`+id.String()+`","name":"a"}`, Reason{Code: "x"})
	if ds := mustListDead(t, d.mustOpen(withRoute(toPending))); len(ds) != 1 || ds[0].Name != "a.json" {
		t.Errorf("listed as %+v", ds)
	}
}

// A collector that already has such a file recognizes its id and responds with the earlier receipt.
func TestOldClaimsKeepTheirIDs(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	d.mkdir(".relay", "old", "@x")
	d.write(filepath.Join(".relay", epochsName), string(formatEpochs([]uint64{7})))
	files := []spool.ID{{Spool: spoolID, Epoch: 7, Seq: 1}, {Spool: spoolID, Epoch: 7, Seq: 2}, {Spool: spoolID, Epoch: 7, Seq: 3}}
	d.write(filepath.Join(".relay", "claimed", files[0].FileName("all")), "1")
	d.write(filepath.Join(".relay", "old", "@x", files[1].FileName("bound")), "2")
	d.write(filepath.Join(".relay", "claimed", files[2].FileName("waits")), "3")
	route := func(f OldFile) ([]intake.Recipient, intake.Reason) {
		switch f.Name {
		case "all":
			f.Collectors = []string{"x", "y"}
		case "waits":
			return nil, intake.Unrouted("no cluster")
		}
		return toPending(f)
	}
	o := d.mustOpen(withRoute(route))
	deliver := func(queue string, ids ...spool.ID) {
		t.Helper()
		q := mustQueue(t, o, queue)
		items, err := q.Dequeue(t.Context(), 8)
		if err != nil {
			t.Fatal(err)
		}
		var got []spool.ID
		for _, it := range items {
			got = append(got, it.ID)
			if it.StoresFixed() || !it.FromEarlierRun || isSettled(q, it) {
				t.Errorf("%+v has wrong flags, or the watermarks %v pass it", it, watermarksOf(q, true))
			}
		}
		want(t, queue, got, ids)
		mustFinishIn(t, q, items...)
	}
	deliver("c@x", files[:2]...)
	deliver("c@y", files[0])
	if s := o.Stats(); s.Claimed != 1 || s.Waiting[intake.Unrouted("no cluster (claimed)")].N != 1 {
		t.Errorf("stats %+v", s)
	}
	want(t, "a watermark passes the waiting claim", isSettled(mustQueue(t, o, "c@x"), Item{ID: files[2]}), false)
	barrier := o.NewBarrier()
	want(t, "a barrier passes the waiting claim", barrier.IsPassed(), false)
	barrier.Close()
	want(t, "the same routes convert it", o.CanConvert(route), false)
	want(t, "new routes convert it", o.CanConvert(toPending), true)
	mustClose(t, o)

	o = d.mustOpen(withRoute(toPending))
	deliver(testQueue, files[2])
	want(t, "claimed", o.Stats().Claimed, 0)
	want(t, "the run is closed", isSettled(mustQueue(t, o, testQueue), Item{ID: files[2]}), true)
	if left := d.names(".relay"); slices.Contains(left, "claimed") || slices.Contains(left, "old") {
		t.Errorf(".relay has %q", left)
	}
}

func TestOldClaimDoesNotGetItsDoneFileBack(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	entry := spool.ID{Spool: spoolID, Epoch: 7, Seq: 1}.FileName("a")
	d.mkdir(".relay", "done")
	d.write(filepath.Join(".relay", "claimed", entry), "text")
	d.write(filepath.Join(".relay", "done", entry), "")
	d.mustOpen(func(c *Config) { c.Ready = intake.DoneFile })
	want(t, "restored", slices.Contains(d.names(), "a.done"), false)
}

func TestUnpackReturnsOldClaims(t *testing.T) {
	d, spoolID := newV1Outbox(t)
	d.write(filepath.Join(".relay", "claimed", spool.ID{Epoch: 7, Seq: 1}.FileName("a")), "text")
	d.writeV1Dead(spool.ID{Spool: spoolID, Epoch: 7, Seq: 2}, "b", "text", Reason{Code: "x"})
	done, err := Unpack(t.Context(), Config{Dir: d.path})
	if err != nil || done != (Unpacked{Files: 1, Dead: 1}) || !slices.Contains(d.names(), "a") {
		t.Errorf("%+v, %v, %q", done, err, d.names())
	}
}
