package bucket_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/bucket"
)

// This example writes events into the outbox of a node, one file per time slice.
func Example() {
	outbox, err := os.MkdirTemp("", "outbox")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(outbox) }()

	m, err := bucket.Open(bucket.Config{
		Dir:     outbox,
		Unit:    24 * time.Hour, // usually 5s; this example needs a single file
		Prefix:  "events-",
		OnError: func(err error) { log.Print(err) },
	})
	if err != nil {
		panic(err)
	}
	for _, event := range []string{`{"id":1}`, `{"id":2}`} {
		if err := m.Put([]byte(event)); err != nil {
			panic(err)
		}
	}
	if err := m.Close(); err != nil {
		panic(err)
	}

	files, err := os.ReadDir(outbox)
	if err != nil {
		panic(err)
	}
	for _, f := range files {
		if _, _, err := bucket.Parse(f.Name(), "events-", ".bucket"); err != nil {
			continue // skip .bucket, which holds the journal
		}
		content, err := os.ReadFile(outbox + "/" + f.Name())
		if err != nil {
			panic(err)
		}
		fmt.Printf("%s\n", content)
	}
	// Output:
	// {"id":1}
	// {"id":2}
}

// Encode sets the file format, and Write sends the files somewhere other than a directory.
func ExampleConfig() {
	m, err := bucket.Open(bucket.Config{
		Suffix: ".gz",
		Unit:   24 * time.Hour,
		Encode: func(entries [][]byte) ([]byte, error) {
			var out bytes.Buffer
			w := gzip.NewWriter(&out)
			for _, e := range entries {
				if _, err := fmt.Fprintf(w, "%s\n", e); err != nil {
					return nil, err
				}
			}
			return out.Bytes(), w.Close()
		},
		Write: func(name string, content []byte) error {
			fmt.Println("a gzip file:", bytes.HasPrefix(content, []byte{0x1f, 0x8b}))
			return nil
		},
	})
	if err != nil {
		panic(err)
	}
	if err := m.Put([]byte("hello")); err != nil {
		panic(err)
	}
	if err := m.Close(); err != nil {
		panic(err)
	}
	// Output: a gzip file: true
}

func ExampleName() {
	at := time.Date(2026, time.November, 26, 0, 1, 0, 0, time.UTC)
	name := bucket.Name("events-", ".bucket", 5*time.Second, at)
	fmt.Println(name)
	day, slot, err := bucket.Parse(name, "events-", ".bucket")
	fmt.Println(day, slot, err)
	// Output:
	// events-20783.12.bucket
	// 20783 12 <nil>
}
