package config

import "testing"

func TestMaxUnfinishedIsAnOptionOfAWorker(t *testing.T) {
	for text, want := range map[string]UnfinishedLimit{"auto": UnfinishedAuto, "4": 4, "0": 0, "-1": 0, "many": 0, "1000001": 0} {
		c, err := InboxSchema().decode(Options{"max_unfinished": text})
		if (err != nil) != (want == 0) || c.Collectors[0].MaxUnfinished != want {
			t.Errorf("%s gives %v and the error %v", text, c.Collectors[0].MaxUnfinished, err)
		}
	}
	for _, isWorker := range []bool{true, false} {
		var ps Problems
		checkUnfinishedLimit(Config{}.checker(&ps, "collectors[0]"), Collector{Worker: isWorker, MaxUnfinished: 1})
		if isAccepted := len(ps) == 0; isAccepted != isWorker {
			t.Errorf("with worker: %t, the problems are %v", isWorker, ps)
		}
	}
}
