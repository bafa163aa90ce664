package transfer

import (
	"bytes"
	"net/http"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestWinsIsAHeaderThatOlderCollectorsIgnore(t *testing.T) {
	t.Parallel()
	offers := numberedOffers(2, 1)
	offers[1].Wins = true
	h := http.Header{}
	offerHeaders{Offer: offers[1]}.each(h.Add)
	if got, err := parseOffer(h); err != nil || !got.Wins {
		t.Errorf("got %+v, %v", got, err)
	}
	if fitsCompact(offers) {
		t.Error("a compact batch would drop the field")
	}
}

func TestReceiptHasOnlyAValidWinner(t *testing.T) {
	t.Parallel()
	offers := numberedOffers(1, 1)
	for sent, want := range map[string]string{"north": "north", "_token-5f": "_token-5f", "a\n../b": spool.UnknownSender} {
		results := publishedResults(offers)
		results[0].Receipt.Superseded, results[0].Receipt.Winner = true, sent
		got, err := decodeCompactResults(bytes.NewReader(encodeCompactResults("c1", results)), offers)
		if err != nil || got[0].Receipt.Winner != want {
			t.Errorf("%q: got %+v, %v", sent, got, err)
		}
	}
}
