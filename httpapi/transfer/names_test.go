package transfer

import (
	"net/http"
	"strings"
	"testing"
)

func withSubdirectories(c *Collector) { c.cfg.Subdirectories = true }

func TestFilesGoIntoDirectories(t *testing.T) {
	t.Parallel()
	in := newFakeInbox(t)
	peer := Peer{Base: serveCollector(t, in, withSubdirectories).url}
	s := newTestSender(t)
	one, two, flat := offerOf("2026/12/a %b.json", []byte("one")), offerOf("2026/12/b", []byte("two")), offerOf("c", []byte("three"))
	two.Key, flat.Key = two.Key+"1", flat.Key+"2"
	if _, err := s.Put(t.Context(), peer, one); err != nil {
		t.Fatal(err)
	}
	if _, err := s.PutBatch(t.Context(), peer, []Offer{two, flat}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{one.Name: "one", two.Name: "two", flat.Name: "three"} {
		if got, _ := in.file(name); got != want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

// TestNobodyIsOfferedWhatHeCantTake: the original's collector would say "success" and lose the file, an older one of ours
// refuse it for good.
func TestNobodyIsOfferedWhatHeCantTake(t *testing.T) {
	t.Parallel()
	asked := 0
	for who, peer := range map[string]Peer{
		"one of ours without subdirectories": {Base: serveCollector(t, newFakeInbox(t), nil).url},
		"the original": httpPeer(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == methodWho {
				asked++
				w.Header()["Date"] = nil
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			if strings.Contains(r.URL.Path, "sub") || r.Method == http.MethodPost {
				t.Errorf("it was sent %s %s", r.Method, r.URL.Path)
			}
			_, _ = w.Write([]byte(originalAnswer))
		}),
	} {
		s := newTestSender(t)
		deep, flat := offerOf("sub/a", []byte("x")), offerOf("a", []byte("x"))
		flat.Key += "1"
		for range 3 {
			_, err := s.Put(t.Context(), peer, deep)
			wantSendError(t, err, Refused, CodeNoSubdirectories)
		}
		if _, err := s.Put(t.Context(), peer, flat); err != nil {
			t.Errorf("%s: a file without a directory: %v", who, err)
		}
	}
	if asked != 1 {
		t.Errorf("the original was asked %d times, not once", asked)
	}
}

// In a batch the files that can go do.
func TestABatchGoesWithoutTheFilesThatCant(t *testing.T) {
	t.Parallel()
	in := newFakeInbox(t)
	peer := Peer{Base: serveCollector(t, in, nil).url}
	all := offers(4, 10)
	all[1].Name, all[3].Name = "sub/one", "sub/three"
	results, err := newTestSender(t).PutBatch(t.Context(), peer, all)
	if err != nil || len(results) != len(all) {
		t.Fatalf("%d results, %v", len(results), err)
	}
	for i, r := range results {
		if i%2 == 1 {
			wantSendError(t, r.Err, Refused, CodeNoSubdirectories)
		} else if r.Err != nil || r.Receipt.ID != all[i].Key {
			t.Errorf("file %d: %+v", i, r)
		}
	}
}

func TestACollectorWithoutSubdirectoriesSaysWhatToDo(t *testing.T) {
	t.Parallel()
	status, h, answer := serveCollector(t, newFakeInbox(t), nil).do("PUT", "/sub/a.json", strings.NewReader("x"))
	wantProblem(t, status, answer, 422, "bad-name")
	if !strings.Contains(string(answer), "subdirectories: true") || h.Get(headerSubdirectories) != "" {
		t.Errorf("%s, %v", answer, h)
	}
}

var extendedNames = []string{strings.Repeat("注", 80) + ".csv", "invoice\u200f.pdf"}

func TestExtendedNamesAreDelivered(t *testing.T) {
	t.Parallel()
	for _, name := range extendedNames {
		in := newFakeInbox(t)
		if _, err := newTestSender(t).Put(t.Context(), Peer{Base: serveCollector(t, in, nil).url}, offerOf(name, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		if got, _ := in.file(name); got != "x" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestUnsupportedNamesAreNotSent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		collector string
		status    int // of the response to methodWho
		code      string
		names     []string
	}{
		{"older release", http.StatusMethodNotAllowed, CodeNoExtendedNames, extendedNames},
		// The last name has 90 bytes, and 270 with percent-escapes.
		{"Node.js", http.StatusBadRequest, CodeLegacyName, []string{extendedNames[0], extendedNames[1], strings.Repeat("注", 30)}},
	} {
		peer := httpPeer(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != methodWho {
				t.Errorf("%s: received %s %s", c.collector, r.Method, r.URL.Path)
			}
			w.WriteHeader(c.status)
		})
		s := newTestSender(t)
		for _, name := range c.names {
			_, err := s.Put(t.Context(), peer, offerOf(name, []byte("x")))
			wantSendError(t, err, Refused, c.code)
			results, _ := s.PutBatch(t.Context(), peer, []Offer{offerOf(name, []byte("x"))})
			wantSendError(t, results[0].Err, Refused, c.code)
		}
	}
}
