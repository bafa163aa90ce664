package each

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// The staging directory of a journal is <outbox>/.each/<ID of the journal>. output.go writes the files in it, and
// recover.go recovers them at the start. This file defines their names.
const (
	stageDir    = ".each"
	partSuffix  = ".part"  // an output that the command may not have finished
	wholeSuffix = ".whole" // a complete, durable output, whose input is done
	pathSuffix  = ".path"  // holds an input's path that is too long to be part of the stem

	jobSuffix          = ".results"    // the directory in which a command writes its results
	resultsPartSuffix  = ".collected"  // like partSuffix, for the results that are collected from there
	resultsWholeSuffix = ".files"      // like wholeSuffix
	resultsPathSuffix  = ".files-path" // like pathSuffix
	keptSuffix         = ".kept"       // incomplete results whose input is gone, or that cannot be removed
)

// stagedNames has the names of one output in the staging directory.
type stagedNames struct {
	job   string // while the command writes results; "" for a stream
	part  string // while it is incomplete
	whole string // once it is complete
	path  string // the file that holds the input's path, if that path is too long to be part of the stem
}

func streamNames(stem string) stagedNames {
	return stagedNames{part: stem + partSuffix, whole: stem + wholeSuffix, path: stem + pathSuffix}
}

// resultsNames returns the names for a directory of results. The command sees the first, so that has no part of the
// input's path: programs such as pdfseparate read a % in it as a pattern.
func resultsNames(try int, inputPath string) stagedNames {
	stem := stemOf(try, inputPath)
	return stagedNames{
		job:   fmt.Sprintf("%d.%s%s", try, workName(inputPath), jobSuffix),
		part:  fmt.Sprintf("%d.%s%s", try, workName(inputPath), resultsPartSuffix),
		whole: stem + resultsWholeSuffix,
		path:  stem + resultsPathSuffix,
	}
}

// maxStoredPathBytes limits the read of a file that holds one path.
const maxStoredPathBytes = 1 << 16

// openOutbox opens an outbox and a journal's staging directory in it. It creates a missing staging directory.
func openOutbox(path string, journal spool.SpoolID, open opener) (*connector.Outbox, error) {
	outbox, err := connector.OpenOutbox(open, path, stageDir, journal.String())
	if disk.IsNotPermitted(err) {
		return nil, fmt.Errorf("%w%s", err, mount.VolumeHint(path, userdb.OwnName()))
	}
	return outbox, err
}

// stemOf returns the staged name of an attempt's output, without a suffix. That is <try>.<flat name>, or
// <try>..<hash> for a long path. No flat name consists of a dot and a hash.
func stemOf(try int, inputPath string) string {
	if fitsInEntry(inputPath) {
		return fmt.Sprintf("%d.%s", try, spool.FlatName(inputPath))
	}
	return fmt.Sprintf("%d..%s", try, workName(inputPath))
}

// parseStem is the inverse of stemOf. It reads a long path from the file pathFile. try is 0 if this package has not
// written the stem.
func parseStem(stage disk.Dir, stem, pathFile string) (try int, inputPath string, err error) {
	number, name, _ := strings.Cut(stem, ".")
	try, err = strconv.Atoi(number)
	if err != nil || try < 1 || name == "" {
		return 0, "", nil
	}
	hash, hasDot := strings.CutPrefix(name, ".")
	if !hasDot || !isWorkName(hash) {
		inputPath, _ = spool.CutFlatName(name)
		return try, inputPath, nil
	}
	text, err := disk.ReadSmall(stage, pathFile, maxStoredPathBytes)
	if err != nil {
		return 0, "", err
	}
	if workName(string(text)) != hash {
		return 0, "", fmt.Errorf("%s/%s is damaged: it must contain the input's path for the output beside it", stage.Path(), pathFile)
	}
	return try, string(text), nil
}

// stagePath returns the path of the journal's staging directory in an outbox.
func (s *store) stagePath(outbox string) string {
	return filepath.Join(outbox, stageDir, s.id.String())
}

// hasStage reports whether the journal has a staging directory in an outbox. It returns false if the outbox cannot be
// opened, and leaves it to the first attempt to report that.
func (s *store) hasStage(outbox string, open opener) bool {
	if outbox == "" {
		return false
	}
	stage, err := open(s.stagePath(outbox))
	if err != nil {
		return false
	}
	return stage.Close() == nil
}
