package each

import (
	"crypto/rand"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// conflictSuffix matches what an inbox inserts into a name that is in use. See spool.SuffixedName.
var conflictSuffix = regexp.MustCompile(`~[0-9]+([./]|$)`)

// fileID returns the id in the input's tag. If the tag has none, it derives an id from what all copies of a
// file have in common: the first hop, the name at the sender, the modification time and the content.
// The derivation must never change, because runners of different versions must agree.
func (in *input) fileID(f disk.File) spool.FileID {
	if id := spool.FileIDOf(in.tag); id != "" {
		return id
	}
	st := f.Opened()
	sum, err := checksumOf(f, st.Size > maxSummedBytes)
	if err != nil {
		return spool.NewFileID([]byte(rand.Text())) // a shared id would make the consumer skip a file
	}
	name := in.path
	origin, _, _ := strings.Cut(spool.HopsOf(in.tag), ",")
	// An upload without hops may have the time of its arrival. Only its published name then
	// distinguishes it from a simultaneous upload of the same content.
	if origin != "" {
		name = in.nameAtSender()
	}
	return spool.NewFileID(fmt.Appendf(nil, "%s\n%s\n%d\n%s", origin, name, st.MTime.UnixNano(), sum))
}

// nameAtSender returns the input's path without the number and the suffixes that an inbox may have added.
func (in *input) nameAtSender() string {
	dir, base := path.Split(in.path)
	if _, name, ok := spool.SplitNumberedName(base); ok {
		if _, err := in.inbox.Stat(relayDir + "/" + spool.NumberedFlag); err == nil {
			base = name
		}
	}
	return conflictSuffix.ReplaceAllString(dir+base, "$1")
}
