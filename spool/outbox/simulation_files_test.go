//go:build unix

package outbox

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// writeFiles writes 16 files into the outbox.
func (m *simulation) writeFiles() {
	for i := range 16 {
		to := []string{"all"}
		switch {
		case i >= 13:
			to = []string{"all", "key"}
		case i >= 10:
			to = []string{"key"}
		case i >= 5:
			to = []string{"one"}
		}
		m.write(fmt.Sprintf("f%02d", i), to...)
	}
}

// writeBusyFiles writes files of which some are modified during their claims.
func (m *simulation) writeBusyFiles() {
	m.ready, m.modifyAfterSend = intake.Quiet, ""
	m.write("f00", "all")
	m.write("f01", "key")
	m.write("f02", "all", "key")
	m.write("f05", "one")
	m.writeDuringClaim = map[string]bool{"f00": true, "f01": true}
}

const v1Epoch = 0x0123456789abcdef

// writeV1Outbox creates the state that a killed process of version 1 leaves: claims, some of them
// bound to a collector, dead letters, and an interrupted retry.
func (m *simulation) writeV1Outbox() {
	m.t.Helper()
	relay := filepath.Join(m.dir, relayName)
	for _, dir := range []string{"claimed/@a1", "claimed/@o1", "claimed/@k1", "dead"} {
		m.must(os.MkdirAll(filepath.Join(relay, dir), 0o750))
	}
	const epoch = v1Epoch
	sp := spool.NewSpoolID()
	m.must(os.WriteFile(filepath.Join(relay, spoolIDName), []byte(sp.String()+"\n"), 0o640))
	m.must(os.WriteFile(filepath.Join(relay, epochsName), formatEpochs([]uint64{epoch}), 0o640))
	seq := uint64(0)
	put := func(dir, name string, to ...string) spool.ID {
		seq++
		id := spool.ID{Spool: sp, Epoch: epoch, Seq: seq}
		m.files[name], m.content[name] = to, "text of "+name
		m.must(os.WriteFile(filepath.Join(relay, dir, id.FileName(name)), []byte(m.content[name]), 0o640))
		return id
	}
	has := func(queue string, id spool.ID, name string) { // delivered, but the process lost the receipt
		m.collectors[queue].receipts[id] = name + "=" + m.content[name]
		m.collectors[queue].published[name+"="+m.content[name]]++
	}
	has("all@a2", put("claimed", "c1", "all"), "c1")
	put("claimed", "c2", "all", "key")
	put("claimed", "c3", "one")
	put("claimed", "c4", "key")
	has("one@o1", put("claimed/@o1", "b1", "one"), "b1")
	put("claimed/@k1", "b2", "key")
	for _, other := range []string{"all@a2", "all@a3"} {
		has(other, put("claimed/@a1", "b3"+other[5:], "all"), "b3"+other[5:])
		m.collectors["all@a2"].published["b3"+other[5:]+"="+m.content["b3"+other[5:]]] = 1
		m.collectors["all@a3"].published["b3"+other[5:]+"="+m.content["b3"+other[5:]]] = 1
	}
	setAside := func(name string, r Reason, to ...string) spool.ID {
		id := put("dead", name, to...)
		m.writeJSON(filepath.Join(relay, "dead", id.FileName(name)+".json"), v1Reason(id, name, r))
		return id
	}
	setAside("d1", Reason{Code: "x", Pending: []string{"a1", "a2", "a3"}}, "all")
	for _, name := range []string{"d2", "d3"} {
		id := setAside(name, Reason{Code: "x", Delivered: []string{"a1"}, Pending: []string{"a2", "a3"}}, "all")
		has("all@a1", id, name)
		if name == "d3" { // its retry was interrupted after the first of two claims
			first, second := spool.ID{Spool: sp, Epoch: epoch, Seq: 100}, spool.ID{Spool: sp, Epoch: epoch, Seq: 101}
			m.must(os.MkdirAll(filepath.Join(relay, "claimed/@a2"), 0o750))
			m.must(os.Link(filepath.Join(relay, "dead", id.FileName(name)), filepath.Join(relay, "claimed/@a2", first.FileName(name))))
			m.writeJSON(filepath.Join(relay, "dead", ".retry."+id.FileName(name)), map[string]any{
				"format": 1, "dead": id.FileName(name), "name": name,
				"claims": []map[string]string{{"id": first.String(), "collector": "a2"}, {"id": second.String(), "collector": "a3"}},
			})
		}
	}
}

// halfAdopt turns the result of writeV1Outbox into the state that a killed release from 0.3.0 to 0.12.0 leaves.
func (m *simulation) halfAdopt() {
	m.t.Helper()
	at := func(elem ...string) string { return filepath.Join(append([]string{m.dir, relayName}, elem...)...) }
	m.must(os.Rename(at(claimedName), at(oldName)))
	m.must(os.WriteFile(at(claimedName), []byte("The undelivered files of this outbox are in queues/"), 0o640))
	for _, dir := range []string{sharedName, "queues/all@a1", "queues/all@a2", "queues/all@a3", "queues/key@k1", "queues/key@k2"} {
		m.must(os.MkdirAll(at(dir), 0o750))
	}
	c1, c2, c4 := spool.ID{Epoch: v1Epoch, Seq: 1}, spool.ID{Epoch: v1Epoch, Seq: 2}, spool.ID{Epoch: v1Epoch, Seq: 4}
	link := func(id spool.ID, name, first string, others ...string) {
		m.must(os.Symlink(bodyPrefix+bodyName(id), at(queuesName, first, id.FileName(name))))
		for _, queue := range others {
			m.must(linkSymlink(at(queuesName, first), at(queuesName, queue), id.FileName(name)))
		}
	}
	link(c1, "c1", "all@a1", "all@a2", "all@a3") // adopted
	m.must(os.Rename(at(oldName, c1.FileName("c1")), at(sharedName, bodyName(c1))))
	m.must(os.Rename(at(oldName, c4.FileName("c4")), at(queuesName, "key@k1", c4.FileName("c4"))))
	link(c2, "c2", "all@a1", "key@k1", "key@k2") // interrupted, and the table has changed since
	m.writeJSON(at(sharedName, planName(c2)), copyPlan{Format: 1, ID: c2.String(), Name: "c2", To: routeTo("key@k1", "key@k2").To})
}

// linkSymlink gives a symbolic link the same name in a second directory. On some systems, os.Link follows the link.
func linkSymlink(from, to, name string) error {
	return unix.Linkat(unix.AT_FDCWD, filepath.Join(from, name), unix.AT_FDCWD, filepath.Join(to, name), 0)
}

func (m *simulation) writeJSON(path string, v any) {
	m.t.Helper()
	text, err := json.Marshal(v)
	m.must(err)
	m.must(os.WriteFile(path, text, 0o640))
}

func (m *simulation) write(name string, to ...string) {
	m.t.Helper()
	m.files[name], m.content[name] = to, "text of "+name
	m.must(os.WriteFile(filepath.Join(m.dir, name), []byte(m.content[name]), 0o640))
	if m.ready == intake.DoneFile {
		m.must(os.WriteFile(filepath.Join(m.dir, name+intake.DoneSuffix), nil, 0o640))
	}
}
