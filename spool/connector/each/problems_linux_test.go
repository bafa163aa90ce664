package each

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestScriptWithCRLFIsNamedAsTheCause(t *testing.T) {
	for _, c := range []struct{ firstLine, shell string }{{"#!/bin/sh", ""}, {"#!/usr/bin/env sh", ""}, {"", "sh"}} {
		w := newFixture(t, "")
		script := w.beside("convert")
		mustSucceed(t, os.WriteFile(script, []byte(c.firstLine+"\r\ncat\r\n"), 0o755))
		w.cfg.Command = strings.Fields(c.shell + " " + script)
		if err := Check(t.Context(), w.cfg); c.shell == "" && !strings.Contains(fmt.Sprint(err), "CRLF") {
			t.Errorf("%+v: the check returns %v", c, err)
		}
		w.put("a")
		stop := w.start()
		w.awaitLogged("the script " + script + " has Windows line endings (CRLF)")
		w.awaitCounts("the blocker", func(c Counts) bool {
			return strings.Contains(c.Blocker.Reason, "CRLF") && strings.HasSuffix(c.Blocker.Remedy, `sed -i 's/\r$//' `+script)
		})
		mustSucceed(t, stop())
	}
}

func TestSkippedSubdirectoriesNameTheFlag(t *testing.T) {
	t.Parallel()
	for _, acceptsPaths := range []bool{true, false} {
		w := newFixture(t, "cat")
		w.cfg.SkipsSubdirectories = true
		w.cfg.seams.checkInterval = time.Millisecond
		mustSucceed(t, os.Mkdir(filepath.Join(w.in, relayDir), 0o755), os.Mkdir(filepath.Join(w.in, "2026"), 0o755))
		if acceptsPaths {
			nodetest.MustWrite(t, filepath.Join(w.in, relayDir, spool.SubdirectoriesFlag), "")
		}
		w.put("2026/a")
		stop := w.start()
		w.awaitLogged(`(example file: "2026"); ` + SubdirectoriesRemedy)
		mustSucceed(t, stop())
		serving, err := (&Watch{Inbox: w.in}).Serving()
		if err != nil || serving.SkipsSubdirectories != acceptsPaths {
			t.Errorf("with the option %t: %+v, %v; log: %s", acceptsPaths, serving, err, w.errorLog())
		}
	}
}
