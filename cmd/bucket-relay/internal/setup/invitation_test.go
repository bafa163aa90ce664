package setup

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestEveryChangedCharacterIsDetected(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	member := Invitation{Name: "n2", Servers: []string{"https://n1:10088"}, Keys: keyring.NewKey(time.Now()).Secret(), Seeds: []string{"n1:10090"}}
	for _, inv := range []Invitation{sitePlan("").Invitation, member} {
		text := inv.Text()
		if _, err := Parse(text); err != nil {
			t.Fatal(err)
		}
		for i := range text {
			others := []string{"", "A", "h", "_", "\"", text[i:i+1] + "A"}
			if len(text)-i < 40 { // the checksum, its name and the unused bits of the last character
				others = strings.Split("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_", "")
			}
			for _, other := range others {
				if changed := text[:i] + other + text[i+1:]; changed != text {
					if _, err := Parse(changed); err == nil {
						t.Fatalf("accepted %q in place of character %d of %d", other, i, len(text))
					}
				}
			}
		}
	}
}

func encodeUTF16(order binary.AppendByteOrder, text string) string {
	var raw []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		raw = order.AppendUint16(raw, unit)
	}
	return string(raw)
}

func TestInvitationSurvivesPasting(t *testing.T) {
	t.Parallel()
	want := sitePlan("").Invitation
	text := want.Text()
	for name, pasted := range map[string]string{
		"double quotes":        ` "` + text + `"`,
		"single quotes":        "'" + text + "'\n",
		"typographic quotes":   "\u201c" + text + "\u201d",
		"backticks":            "`" + text + "`",
		"a code fence":         "```text\n" + text + "\n```\n",
		"a quoted mail":        "> " + text[:70] + "\r\n> " + text[70:] + "\r\n",
		"a sentence":           "Here it is: " + text + ". Thanks",
		"a signature":          text + "\n\nRegards\nAnn",
		"invisible characters": "\ufeff" + text[:10] + "\u200b" + text[10:50] + "\u00ad\u00a0" + text[50:],
		"UTF-16 LE":            encodeUTF16(binary.LittleEndian, "\ufeff"+text+"\r\n"),
		"UTF-16 BE":            encodeUTF16(binary.BigEndian, "\ufeff\u201c"+text+"\u201d\r\n"),
		"UTF-16 without a BOM": encodeUTF16(binary.LittleEndian, text),
	} {
		if got, err := Parse(string(spool.DecodeBOM([]byte(pasted)))); err != nil || !reflect.DeepEqual(got, want) || !Contains(pasted) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Parse(text + "\n" + text); !errors.Is(err, ErrSeveral) {
		t.Errorf("two invitations: %v", err)
	}
}

func TestOnlyAnInvitationWithAChecksumMayHaveUnknownFields(t *testing.T) {
	t.Parallel()
	fields := `{"name":"shop","servers":["https://n1"],"token":"` + newToken() + `"`
	for raw, want := range map[string]error{
		fields + `}`:                nil,
		fields + `,"colect":["a"]}`: ErrDamaged,
		fields + `,"later":1` + keyring.InvitationChecksum([]byte(fields+`,"later":1`)): nil,
	} {
		if _, err := Parse(Prefix + "1:" + base64.RawURLEncoding.EncodeToString([]byte(raw))); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", raw[len(fields):], err, want)
		}
	}
}

func TestInvitationCanNameADirectoryOnWindows(t *testing.T) {
	for dir, isValid := range map[string]bool{`D:\Lab Data`: true, `d:/data`: true, "/srv/A": true, `D:`: false, `D:Data`: false, `\Data`: false} {
		if got, err := RemoteDir(dir); (err == nil) != isValid || isValid && got != dir {
			t.Errorf("RemoteDir(%q) = %q, %v", dir, got, err)
		}
	}
}
