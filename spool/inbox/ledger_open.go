package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	ledgerFile   = "ledger.db"
	ledgerIDFile = "ledger-id"
	newSuffix    = ".new" // suffix of an incomplete file

	ledgerIDPrefix = "bucket-relay ledger 1 "
	ledgerVersion  = 1

	ledgerLockWait = time.Second
	ledgerMapBytes = 1 << 20 // initial size of the memory map in bytes; it doubles as needed
)

var (
	metaVersion = []byte("version")
	metaID      = []byte("id")
	metaTimes   = []byte("times")
)

// ledgerRemedy explains how to replace an unusable ledger.
const ledgerRemedy = "remove %s to start a new ledger: files that were delivered before may then be published again"

// prepareLedger verifies the ledger in the directory .relay. If there is none and mustExist is
// false, it creates one and returns made as true. fellBack is true if the last transaction may be
// lost; see currentMeta.
//
// The id is stored twice, in ledger.db and in ledger-id. That distinguishes a first start from a
// ledger that is missing or belongs to another inbox.
// Errors: ErrLedgerLost, ErrLedgerCorrupt, ErrLedgerVersion, ErrLocked.
func prepareLedger(
	relay disk.Dir, mustExist bool, setAside func(from disk.Dir, name, reason string) error,
) (made, fellBack bool, err error) {
	id, err := readLedgerID(relay)
	switch {
	case errors.Is(err, fs.ErrNotExist) && mustExist:
		err = &spool.RemedyError{
			Err:    message.Errorf("%w: %s: %w", ErrLedgerLost, message.Path(relay.Path()), errLedgerIDGone),
			Remedy: message.Of("restore the file, or restart the node to start a new ledger: files that were delivered before may then be published again"),
		}
	case errors.Is(err, fs.ErrNotExist):
		made, err = makeLedger(relay, setAside)
	case err == nil:
		fellBack, err = checkLedger(relay, id)
	}
	return made, fellBack, err
}

// checkLedger reads the whole ledger and compares its id. For fellBack see currentMeta.
func checkLedger(relay disk.Dir, id spool.SpoolID) (fellBack bool, err error) {
	st, err := relay.Stat(ledgerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false, ledgerError(ErrLedgerLost, relay, ledgerFile+" is missing")
	}
	if err != nil {
		return false, err
	}
	found, err := inspectLedger(relay, st)
	if err == nil && found.id != id {
		return false, ledgerError(ErrLedgerLost, relay, ledgerFile+" belongs to another inbox")
	}
	return found.fellBack, err
}

// ledgerError returns an error of the given kind with its remedy.
func ledgerError(kind error, relay disk.Dir, what string) error {
	first := "restore the ledger, or "
	if errors.Is(kind, ErrLedgerCorrupt) {
		first = "check the disk, then "
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%w: %s: %s", kind, message.Path(relay.Path()), what),
		Remedy: message.Of(first + fmt.Sprintf(ledgerRemedy, filepath.Join(relay.Path(), ledgerIDFile))),
	}
}

// makeLedger handles a missing ledger-id and reports whether it created a ledger. An empty
// ledger.db remains from an interrupted creation and is reused. Any other ledger.db means that the
// operator removed ledger-id to start a new ledger, so the old one is moved to dead/.
func makeLedger(relay disk.Dir, setAside func(from disk.Dir, name, reason string) error) (made bool, err error) {
	st, err := relay.Stat(ledgerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return true, createLedger(relay)
	}
	if err != nil {
		return false, err
	}
	found, err := inspectLedger(relay, st)
	switch {
	case errors.Is(err, spool.ErrLocked) || errors.Is(err, ErrLedgerVersion):
		return false, err
	case err == nil && found.rows == 0 && !found.fellBack:
		return false, writeLedgerID(relay, found.id)
	}
	if err := setAside(relay, ledgerFile, ledgerIDFile+" was removed: a new ledger was started"); err != nil {
		return false, err
	}
	return true, createLedger(relay)
}

// createLedger creates ledger.db and then ledger-id, each under a temporary name first. The order
// matters: an id without a ledger would look like a lost ledger.
func createLedger(relay disk.Dir) error {
	id := spool.NewSpoolID()
	tmp := ledgerFile + newSuffix
	if err := disk.RemoveIfExists(relay, tmp); err != nil {
		return err
	}
	l, err := openBolt(relay, tmp, os.O_CREATE|os.O_EXCL, func(error) {})
	if err != nil {
		return err
	}
	err = l.db.Update(func(tx *bbolt.Tx) error { return initBuckets(tx, id) })
	if err := errors.Join(err, l.close()); err != nil {
		return err
	}
	if err := relay.RenameNew(tmp, relay, ledgerFile); err != nil {
		return err
	}
	if err := relay.Sync(); err != nil {
		return err
	}
	return writeLedgerID(relay, id)
}

func initBuckets(tx *bbolt.Tx, id spool.SpoolID) error {
	for _, name := range [][]byte{bucketMeta, bucketPrepared, bucketDelivered, bucketExpiry, bucketWatermarks} {
		if _, err := tx.CreateBucket(name); err != nil {
			return err
		}
	}
	meta := tx.Bucket(bucketMeta)
	var begun unread
	begun.last.Store(time.Now().Unix())
	return errors.Join(meta.Put(metaVersion, []byte{ledgerVersion}), meta.Put(metaID, id[:]), meta.Put(metaTimes, begun.encodeTimes()))
}

func writeLedgerID(relay disk.Dir, id spool.SpoolID) error {
	return disk.ReplaceFile(relay, ledgerIDFile, []byte(ledgerIDPrefix+id.String()+"\n"), 0o640)
}

// restoreID rewrites ledger-id if it was removed while the ledger is in use. A clean-up job may
// delete it as an old file, and the next start would treat that as the operator's request for a new
// ledger.
func (l *ledger) restoreID(relay disk.Dir) error {
	if _, err := relay.Stat(ledgerIDFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := relay.Stat(ledgerFile); err != nil {
		return err
	}
	var id spool.SpoolID
	if err := l.db.View(func(tx *bbolt.Tx) error { copy(id[:], tx.Bucket(bucketMeta).Get(metaID)); return nil }); err != nil {
		return err
	}
	return writeLedgerID(relay, id)
}

func readLedgerID(relay disk.Dir) (spool.SpoolID, error) {
	text, err := disk.ReadSmall(relay, ledgerIDFile, 256)
	if err != nil {
		return spool.SpoolID{}, err
	}
	uuid, ok := strings.CutPrefix(strings.TrimSuffix(string(text), "\n"), ledgerIDPrefix)
	id, err := spool.ParseSpoolID(uuid)
	if !ok || err != nil {
		return spool.SpoolID{}, ledgerError(ErrLedgerLost, relay, ledgerIDFile+" has invalid content")
	}
	return id, nil
}

// openBolt opens the database in relay. With flags 0 the file must exist, because bbolt's own
// O_CREATE would replace a vanished ledger with an empty one. damaged is called when a transaction
// finds the file damaged.
func openBolt(relay disk.Dir, name string, flags int, damaged func(error)) (*ledger, error) {
	db, err := guardedOpen(relay, name, flags, &bbolt.Options{
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: ledgerMapBytes,
	}, damaged)
	if err != nil {
		return nil, err
	}
	return &ledger{db: db}, nil
}

// guardedOpen is bbolt.Open that returns an error instead of panicking. See openBolt for damaged.
func guardedOpen(relay disk.Dir, name string, flags int, o *bbolt.Options, damaged func(error)) (*guardedDB, error) {
	g := &guardedDB{syncs: disk.DeferralOf(relay), damaged: func(what string) error {
		err := ledgerError(ErrLedgerCorrupt, relay, what)
		damaged(err)
		return err
	}}
	o.Timeout = ledgerLockWait
	o.OpenFile = func(name string, boltFlags int, mode os.FileMode) (_ *os.File, err error) {
		g.file, err = disk.OpenRaw(relay, name, boltFlags&^os.O_CREATE|flags, mode)
		return g.file, err
	}
	err := g.guard(func() (err error) {
		g.bolt, err = bbolt.Open(name, 0o600, o)
		if err != nil {
			return boltError(relay, err)
		}
		return nil
	})
	if g.damage.Load() != nil { // bbolt closes the file after an error, but not after a panic
		err = errors.Join(err, g.file.Close())
	}
	return g, err
}

// inspection is what inspectLedger finds.
type inspection struct {
	id       spool.SpoolID
	rows     int  // including watermarks
	fellBack bool // see currentMeta
}

// inspectLedger reads every page and row of ledger.db without changing it.
func inspectLedger(relay disk.Dir, st disk.Stat) (found inspection, err error) {
	// bbolt would initialize an empty file.
	if !st.Mode.IsRegular() || st.Size == 0 {
		return found, ledgerError(ErrLedgerCorrupt, relay, ledgerFile+" is empty or not a file")
	}
	f, err := relay.Open(ledgerFile)
	if err != nil {
		return found, err
	}
	found.fellBack, err = verifyPages(f, st.Size)
	if err := errors.Join(err, f.Close()); err != nil {
		return found, ledgerError(ErrLedgerCorrupt, relay, err.Error())
	}
	db, err := guardedOpen(relay, ledgerFile, 0, &bbolt.Options{ReadOnly: true}, func(error) {})
	if err != nil {
		return found, err
	}
	err = db.View(func(tx *bbolt.Tx) (err error) {
		found.id, found.rows, err = readAll(tx)
		return err
	})
	err = errors.Join(err, db.Close())
	if err != nil && !errors.Is(err, ErrLedgerVersion) && !errors.Is(err, ErrLedgerCorrupt) {
		err = ledgerError(ErrLedgerCorrupt, relay, err.Error())
	}
	return found, err
}

func readAll(tx *bbolt.Tx) (id spool.SpoolID, rows int, err error) {
	meta := tx.Bucket(bucketMeta)
	if meta == nil {
		return id, 0, errors.New("the database is not a ledger")
	}
	version := meta.Get(metaVersion)
	if len(version) != 1 || version[0] != ledgerVersion {
		return id, 0, &spool.RemedyError{
			Err:    fmt.Errorf("%w: found version %d, but this program supports version %d", ErrLedgerVersion, firstByte(version), ledgerVersion),
			Remedy: message.Of("run the newer version of bucket-relay that wrote the ledger"),
		}
	}
	if copy(id[:], meta.Get(metaID)) != len(id) {
		return id, 0, errors.New("the database has no ledger id")
	}
	check := map[string]func(k, v []byte) error{
		string(bucketPrepared):   checkRow,
		string(bucketDelivered):  checkRow,
		string(bucketWatermarks): checkWatermark,
		string(bucketExpiry):     func(_, _ []byte) error { return nil },
	}
	for name, one := range check {
		b := tx.Bucket([]byte(name))
		if b == nil {
			return id, 0, fmt.Errorf("bucket %s is missing", name)
		}
		err := b.ForEach(func(k, v []byte) error { rows++; return one(k, v) })
		if err != nil {
			return id, 0, err
		}
	}
	return id, rows, nil
}

func checkRow(k, v []byte) error {
	key, err := parseLedgerKey(k)
	if err != nil {
		return err
	}
	_, err = decodeRow(key, v)
	return err
}

func checkWatermark(k, v []byte) error {
	e, ok := parseEpochKey(k)
	if !ok {
		return fmt.Errorf("%w: invalid watermark key %x", errCorruptRow, k)
	}
	_, err := decodeWatermark(e, v)
	return err
}

func boltError(relay disk.Dir, err error) error {
	if errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("%w: %s is already open", spool.ErrLocked, ledgerFile)
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return err
	}
	return ledgerError(ErrLedgerCorrupt, relay, err.Error())
}

// faultsAsPanics turns memory faults in the calling goroutine into recoverable panics until the
// returned function is called. A failed read of a mapped file causes such a fault.
func faultsAsPanics() func() {
	old := debug.SetPanicOnFault(true)
	return func() { debug.SetPanicOnFault(old) }
}

// previousLedgerPrefix begins the name of a ledger that RenewLedger has replaced. The file is not in dead/, because it
// needs no attention.
const previousLedgerPrefix = "previous-ledger."

// RenewLedger gives the closed inbox at path an empty ledger, and returns its id. A copy of another node's inbox needs
// that, because it would acknowledge files that only the other node has received. Published files are not changed.
//
// The id changes last, so the call can be repeated after a crash. It returns spool.ErrLocked if the inbox is open.
func RenewLedger(path string) (id spool.SpoolID, err error) {
	root, err := disk.Open(path)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	relay, err := root.Sub(relayDir, false)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, relay.Close()) }()
	if err := retireLedger(relay); err != nil {
		return id, err
	}
	if err := createLedger(relay); err != nil {
		return id, err
	}
	return readLedgerID(relay)
}

// retireLedger renames ledger.db if it exists. The ledger may be damaged, as in an image of a running machine.
func retireLedger(relay disk.Dir) error {
	st, err := relay.Stat(ledgerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := inspectLedger(relay, st); errors.Is(err, spool.ErrLocked) {
		return err
	}
	return relay.RenameNew(ledgerFile, relay, previousLedgerPrefix+randomHex(4))
}
