package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// tableVersion is the version of the table file format.
const tableVersion = 1

// ErrBadTable is returned for a table that is damaged or of a newer version.
var ErrBadTable = errors.New("bad table")

// tableDocument is the table file. The digest covers the exact bytes of Table.
type tableDocument struct {
	Version int             `json:"version"`
	SHA256  string          `json:"sha256"` // hex
	Table   json.RawMessage `json:"table"`
}

type tableContent struct {
	Index    uint64                        `json:"index"`
	Clusters map[ClusterName]clusterOnDisk `json:"clusters"`
	Revoked  []string                      `json:"revoked,omitempty"` // sorted
	Grants   []Grant                       `json:"grants,omitempty"`  // sorted
}

type clusterOnDisk struct {
	clusterRecord
	Collectors []Collector `json:"collectors"`
}

// EncodeTable encodes a table for storage as JSON with a version, a digest and a trailing newline.
// The output is deterministic. It returns ErrBadTable for a table that DecodeTable would reject
// because a cluster or collector is invalid or misplaced.
func EncodeTable(t Table) ([]byte, error) {
	content := tableContent{
		Index:    t.Index,
		Clusters: make(map[ClusterName]clusterOnDisk, len(t.Clusters)),
		Revoked:  t.Revoked,
		Grants:   t.Grants,
	}
	for name, c := range t.Clusters {
		content.Clusters[name] = clusterOnDisk{clusterRecordOf(c), append([]Collector{}, c.Collectors...)} // encodes as [], never null
	}
	if _, err := content.table(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadTable, err)
	}
	raw, err := json.Marshal(content)
	if err != nil {
		return nil, fmt.Errorf("encode table: %w", err)
	}
	sum := sha256.Sum256(raw)
	doc, err := json.Marshal(tableDocument{Version: tableVersion, SHA256: hex.EncodeToString(sum[:]), Table: raw})
	if err != nil {
		return nil, fmt.Errorf("encode table: %w", err)
	}
	return append(doc, '\n'), nil
}

// DecodeTable decodes the output of EncodeTable. It returns ErrBadTable for any other input.
func DecodeTable(b []byte) (Table, error) {
	t, err := decodeTable(b)
	if err != nil {
		return Table{}, fmt.Errorf("%w: %w", ErrBadTable, err)
	}
	return t, nil
}

func decodeTable(b []byte) (Table, error) {
	var doc tableDocument
	if err := strictJSON(b, &doc); err != nil {
		return Table{}, err
	}
	if doc.Version != tableVersion {
		return Table{}, fmt.Errorf("unsupported version %d (this release reads version %d)", doc.Version, tableVersion)
	}
	if sum := sha256.Sum256(doc.Table); hex.EncodeToString(sum[:]) != doc.SHA256 {
		return Table{}, errors.New("digest mismatch")
	}
	var content tableContent
	if err := strictJSON(doc.Table, &content); err != nil {
		return Table{}, err
	}
	return content.table()
}

// table validates the content and converts it to a Table. The result does not depend on map order.
func (content tableContent) table() (Table, error) {
	t := Table{
		Index:    content.Index,
		Clusters: make(map[ClusterName]Cluster, len(content.Clusters)),
		Revoked:  content.Revoked,
		Grants:   content.Grants,
	}
	if err := cmp.Or(CheckRevoked(t.Revoked), CheckGrants(t.Grants)); err != nil {
		return Table{}, err
	}
	seen := map[CollectorID]bool{}
	for _, name := range slices.Sorted(maps.Keys(content.Clusters)) {
		c, err := content.Clusters[name].cluster(name, seen)
		if err != nil {
			return Table{}, err
		}
		t.Clusters[name] = c
	}
	return t, nil
}

func (on clusterOnDisk) cluster(name ClusterName, seen map[CollectorID]bool) (Cluster, error) {
	if on.Name != name {
		return Cluster{}, fmt.Errorf("the entry for cluster %.100q has the name %.100q", name, on.Name)
	}
	if err := CheckIdent(string(name)); err != nil {
		return Cluster{}, err
	}
	c := Cluster{Name: name}
	if on.Mode == "" {
		on.Mode = ModeAll
	}
	if err := c.update(ClusterPut{Name: name, Mode: on.Mode, Key: on.Key, FailoverAfterMS: on.FailoverMS}); err != nil {
		return Cluster{}, err
	}
	for _, m := range on.Collectors {
		if m.Cluster != name || seen[m.ID] {
			return Cluster{}, fmt.Errorf("collector %.100q is a duplicate or is listed under the wrong cluster", m.ID)
		}
		if err := m.check(); err != nil {
			return Cluster{}, err
		}
		seen[m.ID] = true
		c.Collectors = append(c.Collectors, m)
	}
	SortCollectors(c.Collectors)
	return c, nil
}
