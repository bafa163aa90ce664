package fleet

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// mustRestart saves a book and loads it again. If isRestore is set, the file passes through a backup.
func mustRestart(t *testing.T, b *Book, isRestore bool) *Book {
	t.Helper()
	path, next := filepath.Join(t.TempDir(), "sites.json"), newBook()
	saveErr := b.Save(path, "net")
	content, err := os.ReadFile(path)
	if err == nil && isRestore {
		content, err = MarkRestored(content, time.Now())
	}
	if err := errors.Join(saveErr, err, os.WriteFile(path, content, 0o600), next.Load(path, "net")); err != nil {
		t.Fatal(err)
	}
	return next
}

func TestSiteIsSilentFromARestoreUntilItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := newBook()
		lost.RecordContact(contactOf("a", "shop", "shop"))
		lost.RecordContact(contactOf("b", "van", "van"))
		time.Sleep(time.Second)
		wantSites(t, mustRestart(t, lost, false), "shop=a", "van=b")
		restoredAt, b := time.Now(), mustRestart(t, lost, true)
		wantSites(t, b, "shop=a silent", "van=b silent")

		time.Sleep(2 * time.Hour)
		b.RecordContact(contactOf("a", "shop", "shop"))
		if absences := recordsOf(b)[0].Absences; len(absences) > 0 {
			t.Errorf("the time since the backup counts as an absence: %v", absences)
		}
		joined := newBook()
		joined.Merge(recordsOf(b))
		for _, book := range []*Book{b, joined, mustRestart(t, b, false)} {
			wantSites(t, book, "shop=a", "van=b silent")
			van := book.List(Surroundings{})[1]
			if van.Status == httpapi.StatusOK || !strings.Contains(van.Reason, "since the restore") || !van.SilentSince().Equal(restoredAt) {
				t.Errorf("the site that has not returned is %+v", van)
			}
		}
	})
}

func TestMemberThatRejoinsTakesTheContactsOfTheOthers(t *testing.T) {
	survivor := newBook()
	survivor.RecordContact(contactOf("a", "shop", "shop"))
	restored := mustRestart(t, survivor, true)
	survivor.Merge(recordsOf(restored))
	restored.Merge(recordsOf(survivor))
	wantSites(t, survivor, "shop=a")
	wantSites(t, restored, "shop=a")
}
