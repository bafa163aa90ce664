package inbox

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/bbolt"
)

// An inbox that replaces files needs their tags, to order versions and to find the base of a patch. Where the file system
// has no extended attributes, the ledger holds the tags. A tag is committed with the PREPARED row. Its key has the inode
// number beside the path, so it follows the file through S6 and does not apply if the rename fails.

var bucketTags = []byte("tags")

// tagKey identifies a file that has a path in the inbox, or is about to get it.
type tagKey struct {
	path  string
	inode uint64
}

func (k tagKey) bytes() []byte { return binary.BigEndian.AppendUint64([]byte(k.path), k.inode) }

func parseTagKey(b []byte) tagKey {
	at := len(b) - 8
	if at < 0 {
		return tagKey{}
	}
	return tagKey{string(b[:at]), binary.BigEndian.Uint64(b[at:])}
}

// tagWrite holds the changes of one transaction to the tags.
type tagWrite struct {
	put    map[tagKey]string
	remove [][]byte
}

// tagKeysAfter returns up to n keys that follow the given one. It continues at the first key if there are none.
func (l *ledger) tagKeysAfter(last []byte, n int) (keys [][]byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		tags := tx.Bucket(bucketTags)
		if tags == nil {
			return nil
		}
		c := tags.Cursor()
		k, _ := c.Seek(append(bytes.Clone(last), 0))
		if k == nil {
			k, _ = c.First()
		}
		for ; k != nil && len(keys) < n; k, _ = c.Next() {
			keys = append(keys, bytes.Clone(k))
		}
		return nil
	})
	return keys, err
}

// storeTags removes first, because a new file may have the path and the inode number of a former one.
func storeTags(tx *bbolt.Tx, w tagWrite) error {
	if len(w.put) == 0 {
		return nil
	}
	tags, err := tx.CreateBucketIfNotExists(bucketTags)
	if err != nil {
		return err
	}
	for _, key := range w.remove {
		if err := tags.Delete(key); err != nil {
			return err
		}
	}
	for key, tag := range w.put {
		if err := tags.Put(key.bytes(), []byte(tag)); err != nil {
			return err
		}
	}
	return nil
}
