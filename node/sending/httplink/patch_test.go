package httplink

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// patchBed is a collector with a real inbox that replaces files. The sender "lyon" has delivered old as "prices".
type patchBed struct {
	t         *testing.T
	inbox     *inbox.Inbox
	path      string
	address   string
	old, next []byte
}

func newPatchBed(t *testing.T, proof spool.Proof, cfg inbox.Config) *patchBed {
	cfg.Dir, cfg.OnConflict, cfg.ReserveBytes = disktest.MemDir(t), inbox.ConflictReplace, -1
	if inbox.CheckTags(cfg.Dir) != nil { // tmpfs has extended attributes only since Linux 6.6
		cfg.Dir = t.TempDir()
	}
	b := &patchBed{t: t, next: make([]byte, 2<<20)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(b.next)
	b.old = b.next[:1<<20]
	var err error
	b.inbox, err = inbox.Open(t.Context(), cfg)
	b.must(err)
	t.Cleanup(func() { b.must(b.inbox.Close()) })
	b.serve(transfer.NewCollector(transfer.CollectorConfig{
		Logger: slog.New(slog.DiscardHandler), Network: func() string { return "" },
		Inbox: func() transfer.Inbox { return b.inbox }, OpenBase: b.inbox.OpenBase,
		Identify:   func(*http.Request) spool.Sender { return spool.Sender{Proof: proof} },
		NameSender: func(_ spool.Sender, name, _ string) string { return name },
	}))
	first := b.send("lyon", b.whole(b.old))
	b.must(first.Err)
	b.path = filepath.Join(cfg.Dir, first.Receipt.PublishedAs)
	return b
}

func (b *patchBed) serve(h http.Handler) {
	b.address = simnet.Serve(b.t, h).Listener.Addr().String()
}

func (b *patchBed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *patchBed) send(sender string, o link.Offer) spool.Result {
	pool := newPoolWith(b.t, Config{Name: sender})
	defer pool.Close()
	return pool.Open(link.Endpoint{Address: b.address}).Send(b.t.Context(), []link.Offer{o})[0]
}

func (b *patchBed) whole(content []byte) link.Offer {
	sum := spool.Digest(sha256.Sum256(content))
	return link.Offer{Arrival: spool.Arrival{Key: sum.String(), Name: "prices", Size: int64(len(content)), Digest: &sum}, Body: bytes.NewReader(content)}
}

// patched returns an offer as a patch to old, and the stored patch, which the test may damage.
func (b *patchBed) patched(o link.Offer) (link.Offer, []byte) {
	var out bytes.Buffer
	base := patch.File{ReaderAt: bytes.NewReader(b.old), Size: int64(len(b.old)), Digest: sha256.Sum256(b.old)}
	b.must(patch.Encode(b.t.Context(), &out, base, patch.File{ReaderAt: o.Body, Size: o.Size, Digest: *o.Digest}))
	s, err := patch.Open(bytes.NewReader(out.Bytes()), int64(out.Len()))
	b.must(err)
	o.Body, o.Patch = s.Body, &link.Patch{Base: base.Digest, BaseSize: base.Size, Proof: s.Proof, Size: s.Body.Size(), Locate: s.Locate}
	return o, out.Bytes()
}

func (b *patchBed) wantContent(want []byte) {
	b.t.Helper()
	if got, err := os.ReadFile(b.path); err != nil || !bytes.Equal(got, want) {
		b.t.Fatalf("the inbox has other content: %d bytes, want %d; %v", len(got), len(want), err)
	}
}

// wantRejected checks for the one response that all causes share.
func (b *patchBed) wantRejected(r spool.Result) {
	b.t.Helper()
	const want = "412 patch-rejected: The patch cannot be applied; send the whole file"
	if fmt.Sprint(r.Err) != want || link.ErrorOf(r.Err).Outcome != link.Transient {
		b.t.Fatalf("the result is %+v, want %s", r, want)
	}
}

func TestPatchGetsTheReceiptOfItsFileOnce(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		b := newPatchBed(t, spool.ProofMember, inbox.Config{})
		o, _ := b.patched(b.whole(b.next))
		for _, repeated := range []bool{false, true} { // the retry finds its base replaced
			if r := b.send("lyon", o); r.Err != nil || r.Receipt.SHA256 != *o.Digest || r.Receipt.Duplicate != repeated || !r.Receipt.WantsPatches {
				t.Fatalf("the result is %+v", r)
			}
			b.wantContent(b.next)
		}
	})
}

func TestUnusablePatchAsksForTheWholeFile(t *testing.T) {
	for name, harm := range map[string]func(b *patchBed, o *link.Offer, stored []byte){
		"base missing":    func(b *patchBed, _ *link.Offer, _ []byte) { b.must(os.Remove(b.path)) },
		"base edited":     func(b *patchBed, _ *link.Offer, _ []byte) { b.must(os.WriteFile(b.path, b.next[1:1<<20+1], 0o600)) },
		"another digest":  func(_ *patchBed, o *link.Offer, _ []byte) { o.Patch.Base[0]++ },
		"only the digest": func(_ *patchBed, o *link.Offer, _ []byte) { o.Patch.Proof = o.Patch.Base },
		"another name":    func(_ *patchBed, o *link.Offer, _ []byte) { o.Name = "copy" },
		"patch damaged":   func(_ *patchBed, _ *link.Offer, stored []byte) { stored[40<<10]++ },
		"beyond its size": func(_ *patchBed, o *link.Offer, _ []byte) { o.Size-- },
		"other content": func(b *patchBed, o *link.Offer, _ []byte) {
			o.Body = bytes.NewReader(slices.Concat(b.old, b.old))
			*o, _ = b.patched(*o)
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			b := newPatchBed(t, spool.ProofMember, inbox.Config{})
			o, stored := b.patched(b.whole(b.next))
			harm(b, &o, stored)
			b.wantRejected(b.send("lyon", o))
			o = b.whole(b.next)
			o.Resume = true
			if r := b.send("lyon", o); r.Err != nil || r.Receipt.Duplicate {
				t.Fatalf("the whole file: %+v", r)
			}
			b.wantContent(b.next)
		})
	}
}

// The other sender has even guessed the whole content. It must not learn that the guess is right.
func TestPatchCannotReadAnotherSendersFile(t *testing.T) {
	hasTags := inbox.CheckTags(t.TempDir()) == nil
	for _, bySender := range []bool{false, true} {
		simnet.Run(t, fmt.Sprint("by sender ", bySender), func(t *testing.T) {
			b := newPatchBed(t, spool.ProofToken, inbox.Config{BySender: bySender})
			o, _ := b.patched(b.whole(b.next))
			b.wantRejected(b.send("nice", o))
			b.wantContent(b.old)
			if hasTags || bySender {
				b.must(b.send("lyon", o).Err)
			}
		})
	}
	simnet.Run(t, "a local file", func(t *testing.T) {
		b := newPatchBed(t, spool.ProofToken, inbox.Config{})
		b.must(errors.Join(os.Remove(b.path), os.WriteFile(b.path, b.old, 0o600)))
		o, _ := b.patched(b.whole(b.next))
		b.wantRejected(b.send("lyon", o))
	})
	simnet.Run(t, "senders without credentials", func(t *testing.T) {
		b := newPatchBed(t, spool.ProofNone, inbox.Config{})
		o, _ := b.patched(b.whole(b.next))
		b.wantRejected(b.send("lyon", o))
	})
}

func TestPatchCannotReadWhatIsWrittenAfterItsProof(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		b := newPatchBed(t, spool.ProofMember, inbox.Config{})
		base, err := b.inbox.OpenBase(spool.Arrival{Name: "prices", From: "lyon"})
		b.must(err)
		defer func() { b.must(base.Close()) }()
		b.must(os.WriteFile(b.path, []byte("confidential"), 0o600))
		if n, err := base.ReadAt(make([]byte, 1), 0); n != 0 || err == nil {
			t.Errorf("read %d bytes of the new content, %v", n, err)
		}
	})
}

func TestPatchCannotExpandPastTheSizeLimit(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		b := newPatchBed(t, spool.ProofMember, inbox.Config{MaxFileBytes: 2 << 20})
		o, _ := b.patched(b.whole(bytes.Repeat(b.old, 3)))
		if err := b.send("lyon", o).Err; err == nil || link.ErrorOf(err).Code != "too-large" {
			t.Fatal(err)
		}
		o.Size = 2 << 20
		b.wantRejected(b.send("lyon", o))
		b.wantContent(b.old)
	})
}

func TestServerThatRejectsTheMethodAsksForTheWholeFile(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		b := newPatchBed(t, spool.ProofMember, inbox.Config{})
		o, _ := b.patched(b.whole(b.old))
		for _, status := range []int{200, 400, 403, 405, 415, 501} {
			b.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.HasPrefix(r.Method, "RELAY-") {
					t.Errorf("the Node.js collector would store a %s as the file", r.Method)
				}
				w.WriteHeader(status)
				_, _ = io.WriteString(w, "success")
			}))
			if err := b.send("lyon", o).Err; err == nil || link.ErrorOf(err).Code != link.CodePatchRejected {
				t.Errorf("status %d: %v", status, err)
			}
		}
	})
}
