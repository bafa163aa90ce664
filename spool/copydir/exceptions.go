package copydir

import "unique"

// exceptions has the fields of a record that are usually zero and have few distinct values. Records share them in memory.
type exceptions struct {
	owed targetSet // the targets whose feeds have passed the version without sending it
	// Unaccepted has the targets that lack the version or its executable bit, because they do not accept a tree.
	Unaccepted   targetSet `json:"unaccepted,omitzero"`
	IsExecutable bool      `json:"executable,omitempty"` // only in a tree
	Damage       damage    `json:"damage,omitzero"`
}

// storedRecord is the form of a record in the log.
type storedRecord struct {
	record
	exceptions
}

func (r record) exceptions() exceptions {
	if r.shared == (unique.Handle[exceptions]{}) {
		return exceptions{}
	}
	return r.shared.Value()
}

func (r *record) setExceptions(e exceptions) {
	r.shared = unique.Handle[exceptions]{}
	if e != (exceptions{}) {
		r.shared = unique.Make(e)
	}
}

func (r record) owed() targetSet       { return r.exceptions().owed }
func (r record) unaccepted() targetSet { return r.exceptions().Unaccepted }
func (r record) isExecutable() bool    { return r.exceptions().IsExecutable }
func (r record) damage() damage        { return r.exceptions().Damage }
func (r record) isDamaged() bool       { return r.damage().IsFound }

// owe adds targets to the owed set.
func (r *record) owe(targets []string) {
	e := r.exceptions()
	e.owed = e.owed.with(targets)
	r.setExceptions(e)
}

func (r *record) clearOwed() {
	e := r.exceptions()
	e.owed = targetSet{}
	r.setExceptions(e)
}

func (r *record) setUnaccepted(targets targetSet) {
	e := r.exceptions()
	e.Unaccepted = targets
	r.setExceptions(e)
}

func (r *record) setExecutable(is bool) {
	e := r.exceptions()
	e.IsExecutable = is
	r.setExceptions(e)
}

func (r *record) setDamage(d damage) {
	e := r.exceptions()
	e.Damage = d
	r.setExceptions(e)
}
