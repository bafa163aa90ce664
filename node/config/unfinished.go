package config

import (
	"fmt"
	"strconv"
)

// UnfinishedLimit is the most files that a worker's inbox holds unread or running. Zero means the default.
type UnfinishedLimit int

// UnfinishedAuto derives the limit from the slots and the pace of the inbox's consumer.
const UnfinishedAuto UnfinishedLimit = -1

// maxUnfinishedLimit is the highest limit that the file accepts.
const maxUnfinishedLimit = 1_000_000

// String returns the limit as the configuration spells it.
func (l UnfinishedLimit) String() string {
	if l == UnfinishedAuto {
		return "auto"
	}
	return strconv.Itoa(int(l))
}

func parseUnfinishedLimit(text string) (UnfinishedLimit, error) {
	if text == UnfinishedAuto.String() {
		return UnfinishedAuto, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxUnfinishedLimit {
		return 0, fmt.Errorf("%s is not a valid limit", quote(text))
	}
	return UnfinishedLimit(n), nil
}

func (r *reader) unfinishedLimit(to *UnfinishedLimit) decodeFunc {
	return parsed(r, to, "a number of files or auto", "use auto, or a number from 1 to 1000000", parseUnfinishedLimit)
}

// checkUnfinishedLimit rejects a limit for an inbox whose senders do not follow its load.
func checkUnfinishedLimit(k checker, col Collector) {
	if col.MaxUnfinished != 0 && !col.Worker {
		k.problem("max_unfinished", "add the option worker, or remove max_unfinished", "max_unfinished applies only to a worker")
	}
}
