package node

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The bodies stay just below the limits on their size.
const (
	adminBytes    = admin.MaxBodyBytes - 1000
	takeoverBytes = 3 << 20
	stringBytes   = 8000
	headerBytes   = 60 << 10
	fieldBytes    = 15 << 10 // of a file in a batch
)

// worstAdminRequests returns the worst requests for each route that a site reaches, by pattern. A route that is no GET
// and reads no body has an empty entry.
func worstAdminRequests(site string) map[string][]costlyRequest {
	step := fmt.Sprintf(`{"words":"%s","step":{"command":"%[1]s","node":"%[1]s","collector":{"kind":"%[1]s","id":"%[1]s","name":"%[1]s"}}}`, fill("<", stringBytes))
	reports := append(worstDocuments(reflect.TypeFor[httpapi.SiteReport](), adminBytes),
		costlyRequest{name: "texts that grow when they are encoded", body: `{"detail":{"reason":[` + strings.Repeat(step+",", 19) + step + `]}}`},
		costlyRequest{name: "lists in lists", body: `{"spools":[` + fill(`{"left_out":[`+fill("{},", 180)+`{}]},`, adminBytes) + `{}]}`},
		costlyRequest{name: "an invalid time", body: `{"fallback_expires":"` + fill("\x7f", adminBytes) + `"}`},
	)
	watch := "/v1/watch?tag=2.x&report=r1&every=30s&site=" + site
	for i := range reports {
		reports[i].target = watch
	}
	return map[string][]costlyRequest{
		"POST /v1/watch":       append(reports, costlyRequest{name: "heartbeats", target: watch + "&alive=" + fill(",", headerBytes)}),
		"POST /v1/certificate": worstSmallDocuments[httpapi.CertificateRequest](),
		"POST /page/session":   worstSmallDocuments[struct{}](),

		"PUT /v1/clusters/{name}/collectors/{id}": append(worstSmallDocuments[httpapi.CollectorChange](),
			costlyRequest{name: "an invalid time", body: `{"absent_since":"` + fill("\x7f", adminBytes) + `"}`},
			costlyRequest{name: "an invalid duration", body: `{"address":"h","external":true,"heartbeat":"` + fill("\u00e9", adminBytes) + `"}`},
			costlyRequest{name: "an invalid number", body: `{"port":` + fill("9", adminBytes) + `}`},
		),
		"DELETE /v1/clusters/{name}/collectors/{id}": nil,
		"POST /v1/sites/{site}/drain":                nil,
		"POST /v1/sites/{site}/leave":                nil,
		"GET /v1/sites/{site}/first":                 nil,
		"POST /v1/login-links":                       nil,
	}
}

// worstInboxRequests is like worstAdminRequests for the port of an inbox.
func worstInboxRequests(t *testing.T) map[string][]costlyRequest {
	type takeover struct {
		Files []spool.Candidate `json:"files"`
	}
	outbox := `{"outbox":"` + spool.NewSpoolID().String() + `",`
	const key = "Idempotency-Key: k\r\n"
	content := numbered("%x ", 4<<20)
	upload := []costlyRequest{
		{name: "directories", target: fill("/a", headerBytes), body: "x"},
		{name: "hops", header: "Relay-Hops: " + fill("a,", headerBytes) + "a\r\n", body: "x"},
		{name: "watermarks", header: key + "Relay-Settled: " + watermarks(headerBytes) + "\r\n", body: "x"},
		{name: "compressed content", body: fill("x", 4<<20), isCompressed: true},
		{name: "content", body: content}, // the base of the patch
	}
	return map[string][]costlyRequest{
		"PUT /file":         upload,
		"PATCH /file":       {{name: "content", header: "Idempotency-Key: p\r\nUpload-Offset: 0\r\nUpload-Complete: ?1\r\nContent-Type: application/partial-upload\r\n", body: content}},
		"POST /":            worstBatches(),
		"RELAY-PATCH /file": {worstPatch(t, content)},
		"RELAY-ASK /":       worstQueries(),
		"RELAY-ASK /verify": {
			{name: "too many files", body: fill("\x00", takeoverBytes)},
			{name: "repeated names", body: fill("\x00", 17) + "\x00\x00\xe8\x07\x00" + fill("x/", 1000) + fill("\x00\xe8\x07\x01\x00x", 3000)},
		},
		"RELAY-ASK /existing": append(worstDocuments(reflect.TypeFor[takeover](), takeoverBytes),
			costlyRequest{name: "compressed files", body: `{"files":[` + fill("{},", takeoverBytes) + `{}]}`, isCompressed: true},
			costlyRequest{name: "an invalid outbox", body: `{"outbox":"` + fill("\x7f", takeoverBytes) + `"}`},
			costlyRequest{name: "an invalid digest", body: `{"files":[{"sha256":"` + fill("a", takeoverBytes) + `"}]}`},
			costlyRequest{name: "a long name", body: outbox + `"files":[{"name":"` + fill(".\u00c9/", takeoverBytes) + `"}]}`},
		),
	}
}

// worstQueries returns the worst lists of idempotency keys.
func worstQueries() []costlyRequest {
	return []costlyRequest{
		{name: "ids", body: "\x80\x04" + fill("\x01", 24+512)},
		{name: "too many ids", body: "\xff\xff\xff\x7f" + fill("\x01", 60<<10)},
		{name: "too many bytes", body: fill("\x00\x01k", 1<<20)},
	}
}

// fill repeats a piece up to a size.
func fill(piece string, size int) string { return strings.Repeat(piece, size/len(piece)) }

func watermarks(size int) string { return fill("0000000000000001=1,", size) + "0000000000000001=1" }

// numbered repeats a piece with a %x for its number up to a size.
func numbered(piece string, size int) string {
	var b []byte
	for i := 0; len(b) < size; i++ {
		b = fmt.Appendf(b, piece, i)
	}
	return string(b)
}

// worstDocuments returns the worst JSON bodies of a size for a type. A new list or map of the type gets its own.
func worstDocuments(t reflect.Type, size int) []costlyRequest {
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write([]byte(fill(" ", 8<<20))) // writes to memory cannot fail
	_ = w.Close()
	return append(floodsOf(t, "", "%s", size),
		costlyRequest{name: "unknown keys", body: "{" + numbered(`"%x":0,`, size) + `"":0}`},
		costlyRequest{name: "a long key", body: `{"` + fill("\x7f", size) + `":0}`},
		costlyRequest{name: "long keys", body: "{" + fill(`"`+fill("\x7f", stringBytes)+`":0,`, size) + `"":0}`},
		costlyRequest{name: "invalid UTF-8", body: "{" + fill(`"`+fill("\xff", stringBytes)+`":0,`, size) + `"":0}`},
		costlyRequest{name: "nesting", body: `{"x":` + fill("[", size/2) + fill("]", size/2) + `}`},
		costlyRequest{name: "gzip", header: "Content-Encoding: gzip\r\n", body: zipped.String()},
	)
}

// worstSmallDocuments is worstDocuments for a route with the lower limit on the size. It also exceeds that limit.
func worstSmallDocuments[Body any]() []costlyRequest {
	t := reflect.TypeFor[Body]()
	return append(worstDocuments(t, admin.MaxSmallBodyBytes-1000), worstDocuments(t, adminBytes)...)
}

// floodsOf fills each list and map in a value of type t. The document has a %s in place of that value.
func floodsOf(t reflect.Type, path, document string, size int) (all []costlyRequest) {
	add := func(kind, value string) {
		all = append(all, costlyRequest{name: kind + " in " + path, body: fmt.Sprintf(document, value)})
	}
	switch t.Kind() {
	case reflect.Pointer:
		return floodsOf(t.Elem(), path, document, size)
	case reflect.Map:
		add("keys", "{"+numbered(`"%x":[],`, size)+`"":[]}`)
		add("few keys", "{"+numbered(`"%x":[],`, 64<<10)+`"":[]}`)
		return append(all, floodsOf(t.Elem(), path+".*", fmt.Sprintf(document, `{"a":%s}`), size)...)
	case reflect.Slice:
		add("entries", "["+fill("{},", size)+"{}]")
		if isTopLevel := strings.Count(path, ".") == 1; isTopLevel {
			key := strings.ToUpper(path[1:])
			repeated := fmt.Sprintf(`[%s{}],"%s":null,"%[2]s":`, fill("{},", 100), key)
			add("null", "["+fill("null,", size)+"null]")
			add("a repeated key", fill(repeated, size)+"[]")
			add("a key that is repeated less often", fill(repeated, 24<<10)+"[]")
		}
		return append(all, floodsOf(t.Elem(), path, fmt.Sprintf(document, "[%s]"), size)...)
	case reflect.Struct:
		for _, field := range reflect.VisibleFields(t) {
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if key != "" {
				all = append(all, floodsOf(field.Type, path+"."+key, fmt.Sprintf(document, `{"`+key+`":%s}`), size)...)
			}
		}
	}
	return all
}

// worstBatches returns batches whose files the inbox rejects. A published file has a cost of its own.
func worstBatches() []costlyRequest {
	const maxFiles = 1024
	multipart := func(name, header string, parts int) costlyRequest {
		body := strings.Repeat("--b\r\n"+header+"\r\n\r\n", parts) + "--b--\r\n"
		return costlyRequest{name: name, header: "Content-Type: multipart/mixed; boundary=b\r\n", body: body, files: min(parts, maxFiles)}
	}
	// A record has a digest, flags, a key, a name, a size, and the fields that the flags announce.
	record := func(flags byte, field string) string {
		b := append(append([]byte{1}, make([]byte, sha256.Size)...), flags)
		b = append(b, "\x00\x01k\x00\x01.\x00"...)
		if flags != 0 {
			b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
		}
		return string(b)
	}
	compact := func(name, records string) costlyRequest {
		return costlyRequest{name: name, header: "Content-Type: application/vnd.bucket-relay.batch\r\n", body: records + "\x00", files: maxFiles}
	}
	const flagHops, flagSettled = 2, 4
	const named = "Content-Location: /.\r\nIdempotency-Key: k\r\n"
	return []costlyRequest{
		multipart("parts", named, 20_000),
		multipart("headers of parts", numbered("%x:\r\n", fieldBytes), 200),
		multipart("directories of parts", "Content-Location: "+fill("/", fieldBytes)+"\r\n", 200),
		multipart("hops of parts", named+"Relay-Hops: "+fill(",", fieldBytes)+"\r\n", 200),
		multipart("watermarks of parts", named+"Relay-Settled: "+watermarks(fieldBytes)+"\r\n", 200),
		compact("records", fill(record(0, ""), 1<<20)),
		compact("hops that records inherit", record(flagHops, fill("a,", fieldBytes)+"a")+strings.Repeat(record(0, ""), maxFiles)),
		compact("watermarks of records", strings.Repeat(record(flagSettled, watermarks(fieldBytes)), 200)),
	}
}

// worstPatch returns a small patch that repeats the inbox's file.
func worstPatch(t *testing.T, content string) costlyRequest {
	file := func(content string) patch.File {
		return patch.File{ReaderAt: strings.NewReader(content), Size: int64(len(content)), Digest: sha256.Sum256([]byte(content))}
	}
	base, target := file(content), file(content+content)
	var stored bytes.Buffer
	if err := patch.Encode(t.Context(), &stored, base, target); err != nil {
		t.Fatal(err)
	}
	proof, encode := stored.Next(len(patch.Proof{})), base64.StdEncoding.EncodeToString
	header := fmt.Sprintf("Idempotency-Key: patch\r\nUpload-Length: %d\r\nRelay-Base: sha-256=:%s:\r\nRelay-Base-Proof: sha-256=:%s:\r\nRepr-Digest: sha-256=:%s:\r\n",
		target.Size, encode(base.Digest[:]), encode(proof), encode(target.Digest[:]))
	return costlyRequest{name: "copies", header: header, body: stored.String()}
}
