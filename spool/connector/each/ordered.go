package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// lookaheadFiles is the number of names that a runner keeps in memory.
	lookaheadFiles = 1 << 16
	// The pause after a listing is a multiple of its duration, so that a large inbox is not listed for
	// every file. The first factor applies if files may be waiting for the next listing, and the second
	// if that listing is only a precaution.
	neededListingPause  = 4
	routineListingPause = 50
)

// orderedInbox takes the files of a numbered inbox in order. It feeds a sequence from listings and
// from file system events. The runner's goroutine owns it.
type orderedInbox struct {
	store  *store
	finder *intake.Finder // used only for its events
	keys   keyRule
	seq    *sequence
	// senders has the senders of the files that are running or in backoff, by name. The outcome of an
	// attempt must apply to the key with which it began, even if the file is gone by then.
	senders map[string]string

	horizon  uint64        // seq accounts for every file up to this number
	stale    bool          // only a listing can bring seq up to date
	listedAt time.Time     // when the last listing ended; zero if it failed
	listTook time.Duration // the duration of that listing
	deadSeen disk.Stat     // dead/ before that listing
	skipped  Skipped       // as of that listing
}

// checkNumbered returns an error unless the inbox has the flag file of a numbered inbox.
func checkNumbered(root *disk.Tree) error {
	_, err := root.Stat(relayDir + "/" + spool.NumberedFlag)
	if errors.Is(err, fs.ErrNotExist) && hasFlagFile(root.Path(), spool.BySenderFlag) {
		return fmt.Errorf("--ordered needs a numbered inbox, and %s has a directory for each sender: replace `by_sender: true` with `numbered: true` in its configuration; "+
			"--by-sender and $RELAY_SENDER still tell the senders apart", root.Path())
	}
	if errors.Is(err, fs.ErrNotExist) {
		return message.Errorf("--ordered needs a numbered inbox, and %s is not numbered: set `numbered: true` in its configuration, "+
			"and wait until %s shows the inbox as ok", root.Path(), message.Run("spools"))
	}
	return err
}

// newOrderedInbox reads the files in backoff. The journal must have been recovered.
func newOrderedInbox(s *store, by order, lookahead int) (o *orderedInbox, err error) {
	o = &orderedInbox{store: s, seq: newSequence(lookahead), senders: map[string]string{}, stale: true}
	o.keys, err = by.compile()
	if err != nil {
		return nil, err
	}
	return o, eachLaterFile(s.each, o.keys, func(f numberedFile) {
		o.senders[f.name] = f.sender
		o.seq.addLater(f)
	})
}

// parseTaken returns the number and the ordering key of a file that is running or in backoff.
func (o *orderedInbox) parseTaken(name string) (numberedFile, bool) {
	return o.keys.parse(name, o.senders[name])
}

// refresh reads the events, and lists the inbox if that is necessary and allowed. The claim
// methods may be called only after it has succeeded.
func (o *orderedInbox) refresh(ctx context.Context) error {
	if err := o.readEvents(ctx); err != nil {
		return err
	}
	o.seq.peek() // detects an exhausted lookahead
	if due := o.listingDue(); due.IsZero() || due.After(time.Now()) {
		return nil
	}
	began := time.Now()
	o.stale = true
	o.listedAt = time.Time{}
	o.listTook = 0
	if err := o.list(ctx); err != nil {
		return err
	}
	o.stale = false
	o.listedAt = time.Now()
	o.listTook = time.Since(began)
	return nil
}

// listingDue returns the time of the next listing, or zero if none is needed.
func (o *orderedInbox) listingDue() time.Time {
	switch {
	case !o.stale && !o.seq.exhausted:
		return time.Time{}
	case o.listedAt.IsZero():
		return time.Now()
	}
	return o.listedAt.Add(neededListingPause * o.listTook)
}

// recheck requests a listing for the changes that cause no event, such as a removed dead letter.
func (o *orderedInbox) recheck() {
	dead, err := o.store.dead.Self()
	if err != nil || !dead.Same(o.deadSeen) || time.Since(o.listedAt) > routineListingPause*o.listTook {
		o.stale = true
	}
}

// readEvents adds each new file whose number directly follows the horizon. After a gap in the
// numbers, only a listing can tell whether an earlier file exists.
func (o *orderedInbox) readEvents(ctx context.Context) error {
	found, more, err := o.finder.Find(ctx, maxFoundFiles, acceptFile)
	if more {
		o.finder.Signal()
	}
	for _, file := range found {
		switch f, ok, err := o.keys.read(o.store.root, file.Name, file.Name); {
		case err != nil: // the listing reports the error
			o.stale = true
			o.horizon = 0
		case !ok: // the file is gone, or the next listing reports it
		case f.number <= o.horizon && !o.seq.accountsFor(f): // a retried dead letter, or the numbers have restarted
			o.stale = true
			o.horizon = 0
		case f.number == o.horizon+1 && !o.stale:
			o.horizon++
			o.seq.add(f)
		case f.number > o.horizon:
			o.stale = true
		}
	}
	return err
}

// list rebuilds the lookahead.
func (o *orderedInbox) list(ctx context.Context) (err error) {
	// Read dead/ first. A dead letter that is retried meanwhile is then seen at least once.
	o.deadSeen, err = o.store.dead.Self()
	if err != nil {
		return err
	}
	clear(o.seq.dead)
	if err := eachDeadFile(ctx, o.store.root.Path(), o.store.dead, o.keys, o.seq.addDead); err != nil {
		return err
	}
	// A listing of a growing directory can show a file and miss an earlier one. The second listing
	// cannot miss a file that was published before the last file of the first.
	var last uint64
	err = disk.Each(o.store.root, func(e disk.Entry) error {
		if number, _, ok := spool.SplitNumberedName(e.Name); ok && isInput(e) {
			last = max(last, number)
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	o.seq.reset()
	o.skipped = Skipped{}
	var batch []numberedFile
	err = disk.Each(o.store.root, func(e disk.Entry) error {
		if !isNumbered(e.Name) || !isInput(e) {
			if e.Name[0] != '.' {
				o.skipped.add(e.Name)
			}
			return ctx.Err()
		}
		switch f, ok, err := o.keys.read(o.store.root, e.Name, e.Name); {
		case err != nil:
			return err
		case !ok: // the file is gone
		case f.number > last: // its event or the next listing adds it
		case o.seq.isOutside(f):
			o.seq.omit(f)
		default:
			batch = append(batch, f)
			if len(batch) >= o.seq.limit {
				o.seq.merge(batch)
				batch = nil
			}
		}
		return ctx.Err()
	})
	o.seq.merge(batch)
	o.horizon = max(o.horizon, last)
	return err
}

func isInput(e disk.Entry) bool { return e.Type.IsRegular() && spool.CheckName(e.Name) == nil }

// claimNew takes the first file out of the inbox whose key is free.
func (o *orderedInbox) claimNew() (*input, error) {
	for {
		f, ok := o.seq.peek()
		if !ok {
			return nil, nil
		}
		in, err := o.store.claim(o.store.root, f.name, f.name, 1, 0)
		if err != nil && !o.isRemoved(f, err) {
			return nil, err // the file stays first
		}
		o.seq.start(f)
		if err == nil {
			o.senders[f.name] = f.sender
			return in, nil
		}
		o.seq.finish(f.key) // the file was removed, so the next file with its key may run
	}
}

// isRemoved reports whether a claim has failed because the file no longer exists. A missing
// journal directory causes the same error, and must not let later files overtake the file.
func (o *orderedInbox) isRemoved(f numberedFile, claimErr error) bool {
	_, err := o.store.root.Stat(f.name)
	return errors.Is(claimErr, fs.ErrNotExist) && errors.Is(err, fs.ErrNotExist)
}

// awaitsResult reports whether the previous attempt of a file has yet to be recorded.
func (o *orderedInbox) awaitsResult(in *input) bool {
	f, ok := o.parseTaken(in.path)
	return ok && o.seq.running[f.key] == f.name
}

// admitRetry reports whether a file that was claimed from its backoff may run. It may not if an
// earlier file has its key, which happens after a run without --ordered or with another --key. The
// caller must then return it to the inbox.
func (o *orderedInbox) admitRetry(in *input) bool {
	f, ok := o.parseTaken(in.path)
	if !ok {
		return true
	}
	if !o.seq.mayRetry(f) {
		return false
	}
	o.seq.removeLater(f)
	o.seq.running[f.key] = f.name
	return true
}

// returned records that a file has moved from its backoff to the inbox.
func (o *orderedInbox) returned(in *input) {
	f, _ := o.parseTaken(in.path)
	o.seq.removeLater(f)
	o.seq.queueOf(f.key).omit(f)
	delete(o.senders, f.name)
	o.stale = true
}

// replaced records that a refill has taken the place of a dead letter, and is in backoff.
func (o *orderedInbox) replaced(name, sender string) {
	if f, ok := o.keys.parse(name, sender); ok {
		o.senders[name] = f.sender
		o.seq.addLater(f)
	}
	o.stale = true
}

// record frees or blocks the key of a finished attempt.
func (o *orderedInbox) record(res Result) {
	f, ok := o.parseTaken(res.Name)
	if !ok {
		return
	}
	switch res.Outcome {
	case Done, Gone, Abandoned:
		delete(o.senders, f.name)
	case DeadLettered:
		delete(o.senders, f.name)
		o.seq.addDead(f)
	default:
		o.seq.addLater(f)
	}
	o.seq.finish(f.key)
}

// status describes the files that wait.
func (o *orderedInbox) status() OrderStatus {
	s := OrderStatus{Skipped: o.skipped}
	s.Retrying, s.Dead = o.seq.blockedKeys()
	return s
}

// eachLaterFile visits the numbered files in later/.
func eachLaterFile(each disk.Dir, keys keyRule, visit func(numberedFile)) error {
	return eachAttemptDir(each, func(sub disk.Dir, s backoffDir) error {
		return disk.Each(sub, func(e disk.Entry) error {
			if s.due == 0 || !isInput(e) {
				return nil
			}
			f, ok, err := keys.read(sub, e.Name, e.Name)
			if ok {
				visit(f)
			}
			return err
		})
	})
}

// eachDeadFile visits the numbered dead letters. It reads a reason file only if the name is too
// long for the directory entry.
func eachDeadFile(ctx context.Context, inbox string, dead disk.Dir, keys keyRule, visit func(numberedFile)) error {
	var readErr error
	add := func(d Dead) {
		f, ok, err := keys.read(dead, d.entry(), d.Name)
		readErr = cmp.Or(readErr, err)
		if ok {
			visit(f)
		}
	}
	// Select adds each dead letter whose entry contains its name. It selects only the long names, which it gets as "".
	long := DeadLetters{Inbox: inbox, Select: func(id spool.ID, name string) bool {
		add(Dead{ID: id, Name: name})
		return name == ""
	}}
	err := long.Each(ctx, func(d Dead) error {
		add(d)
		return nil
	})
	return errors.Join(err, readErr)
}

// order is the part of a Config that defines the ordering keys.
type order struct {
	pattern  string // Config.Key
	bySender bool
}

func (c Config) order() order { return order{c.Key, c.BySender} }

// keyRule derives the ordering keys of files. The zero value gives all files one key.
type keyRule struct {
	pattern  *regexp.Regexp // may be nil
	bySender bool
}

func (o order) compile() (k keyRule, err error) {
	k.bySender = o.bySender
	if o.pattern != "" {
		k.pattern, err = regexp.Compile(o.pattern)
	}
	return k, err
}

// parse returns the number and the ordering key of a file whose sender is known. ok is false if the
// name has no number.
func (k keyRule) parse(name, sender string) (f numberedFile, ok bool) {
	f, ok = parseNumbered(name, k.pattern)
	switch {
	case !k.bySender:
	case k.pattern == nil:
		f.key = sender
		f.sender = sender
	default:
		f.key = sender + "/" + f.key
		f.sender = sender
	}
	return f, ok
}

// read is like parse for a file that is stored as an entry of dir. It opens the file only if the key
// depends on the sender. ok is also false if that file no longer exists. A file that cannot be read is
// an error, because a wrong key would let later files overtake it.
func (k keyRule) read(dir disk.Dir, entry, name string) (f numberedFile, ok bool, err error) {
	var tag string
	if isNumbered(name) && k.bySender {
		tag, err = readTagOrPlaceholder(dir, entry)
		if errors.Is(err, fs.ErrNotExist) {
			return f, false, nil
		}
		if err != nil {
			return f, false, fmt.Errorf("read the sender of %s: %w", name, err)
		}
	}
	f, ok = k.parse(name, spool.SenderOf(tag))
	return f, ok, nil
}

func isNumbered(name string) bool {
	_, _, ok := spool.SplitNumberedName(name)
	return ok
}
