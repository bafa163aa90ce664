package intake

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// TooDeep is the reason of a directory whose files would have more than spool.MaxDepth directories in their paths.
var TooDeep = rejected("too-deep", fmt.Sprintf("is a directory more than %d levels deep", spool.MaxDepth),
	"move the directories to a higher level, pack them into an archive, or match them with `exclude`")

// Unentered returns the reason of a directory that a [disk.Walk] has returned instead of its entries.
func Unentered(dir string) Reason {
	if spool.Depth(dir+"/") > spool.MaxDepth {
		return TooDeep
	}
	return UnreadableDir
}
