package sending

import (
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// releasedFiles has every field that version 0.7.0 stores.
var releasedFiles = map[string]string{
	datadir.OutboxesFile: `{"version":1,"outboxes":{
		"/out":{"name":"out","id":"a","mount":"/","managed":true,"origin":{"path":"/out","file_system":"ext4:1","dir":"/out"}},
		"/old":{"name":"old","id":"b","copy":"/src","subdirectories":true,"ignore":"tmp$","filter":"csv$","had_files":true,"last_run":"1f"},
		"/old.1":{"name":"old","id":"c","filter":"csv$","had_files":true,"last_run":"1e"}}}`,
	datadir.FormersFile: `{"version":1,"outboxes":{
		"/old.1":{"spool":"/old","id":"c"},
		"/out":{"spool":"/out","id":"d","empty":true},
		"/out#e":{"spool":"/out","id":"e","path":"/out"}}}`,
	datadir.StraysFile: `{"version":1,"outboxes":{
		"/out":{"files":5,"example":"a.csv","place":"ext4:2:/out","hidden":true,"oldest":7,"abandoned":"1:3"}}}`,
}

func TestReleasedStateFilesAreKeptWhole(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := Config{DataDir: t.TempDir(), Outboxes: []config.Uploader{{Spool: "/out"}}, Logger: slog.New(slog.DiscardHandler)}
	for name, text := range releasedFiles {
		nodetest.MustWrite(t, filepath.Join(cfg.DataDir, name), text)
	}
	ds, err := loadOutboxDirs(cfg)
	must(err)
	ds.followConfiguration()
	states := map[string]state{}
	for _, v := range ds.views() {
		states[v.record.ID] = v.state
	}
	wantStates := map[string]state{"a": statePending, "b": stateClosed, "c": stateOrphaned, "d": stateWaiting, "e": stateWaiting}
	if !maps.Equal(states, wantStates) || len(ds.views()) != len(wantStates) {
		t.Errorf("got %+v", ds.views())
	}

	cfg.DataDir = t.TempDir() // an unchanged file would not be written
	empty, err := loadOutboxDirs(cfg)
	must(err)
	ds.files = empty.files
	ds.save()
	for name, text := range releasedFiles {
		saved, err := os.ReadFile(filepath.Join(cfg.DataDir, name))
		must(err)
		var got, want any
		must(json.Unmarshal(saved, &got))
		must(json.Unmarshal([]byte(text), &want))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s has changed:\n%s", name, saved)
		}
	}
}

func TestRecordKeepsThePatternsOfAClosedOutbox(t *testing.T) {
	t.Parallel()
	sent := settingsOf(config.Uploader{Match: []string{"*.a", "*.b"}, Exclude: []string{"old/"}, Ready: "done-file"}).selection()
	for name, want := range map[string]bool{"1.a": false, "1.b.done": false, "1.c": true, "old/1.a": true} {
		if sent.Excludes(name, false) != want || (outboxSettings{}).selection().Excludes(name, false) {
			t.Errorf("%s: want excluded = %t, and false without patterns", name, want)
		}
	}
}

func TestRecordKeepsTheRulesOfAnExcludeFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "excludes")
	if err := os.WriteFile(file, []byte("+ a.log\n*.log\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sent := settingsOf(config.Options{config.OptionExcludeFrom: file}.Uploader()).selection()
	if !sent.Sends("a.log") || sent.Sends("b.log") {
		t.Errorf("the record has the rules %q", sent.ExcludeFrom)
	}
}
