//go:build linux

package links

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// versionsFunc returns two versions of a file with the given number of rows.
type versionsFunc func(b *testbed, rows int) (first, second []byte, err error)

// newVersion delivers a file and then replaces it. Its result is the IP bytes of the second version.
func newVersion(title string, rows int, generate versionsFunc) *workload {
	return &workload{
		name:     "versions",
		title:    title,
		profile:  wan.LTE(),
		replaces: true,
		format:   func(r result) string { return fmt.Sprintf("%.1f kB", r.bytes/1e3) },
		measure: func(b *testbed) (result, error) {
			first, second, err := generate(b, rows)
			if err != nil {
				return result{}, err
			}
			if err := b.replace(first); err != nil {
				return result{}, err
			}
			b.link.ResetCounts()
			err = b.replace(second)
			return result{bytes: float64(b.link.Counts().Bytes())}, err
		},
	}
}

// replace delivers a version of one file, and waits until the inbox has that content and the link is quiet.
func (b *testbed) replace(content []byte) error {
	files := []wan.File{{Name: "data", Data: content}}
	if _, err := b.deliver(files); err != nil {
		return err
	}
	defer b.awaitQuiet()
	return b.Await("the version to arrive", func() bool {
		return b.Sleep(200*time.Millisecond) == nil && b.verify(files) == nil // each check reads the file
	})
}

// priceLists changes the price in 1 % of the rows.
func priceLists(_ *testbed, rows int) (first, second []byte, err error) {
	r := rand.New(rand.NewPCG(1, 0))
	goods := []string{"Tea", "Soap", "Flour", "Juice"}
	price := func() float64 { return float64(20+r.IntN(9979)) / 100 }
	for _, rank := range r.Perm(rows) {
		article := fmt.Sprintf("%d;%s %x", 1e12+r.Int64N(9e12), goods[r.IntN(len(goods))], r.IntN(1e6))
		p := price()
		first = fmt.Appendf(first, "%s;%.2f;EUR\n", article, p)
		if rank < rows/100 {
			p = price()
		}
		second = fmt.Appendf(second, "%s;%.2f;EUR\n", article, p)
	}
	return first, second, nil
}

// databases updates 50 rows of an SQLite database. It needs the program sqlite3.
func databases(b *testbed, rows int) (first, second []byte, err error) {
	run := func(statements []byte) ([]byte, error) {
		cmd := b.Command(b.link.Site, "sqlite3", "stock.db")
		cmd.Stdin = strings.NewReader("begin;\n" + string(statements) + "commit;\n")
		if err := b.RunLogged("sqlite3", cmd); err != nil {
			return nil, err
		}
		return os.ReadFile(b.Path("stock.db"))
	}
	r := rand.New(rand.NewPCG(2, 0))
	create := []byte("create table item (id integer primary key, name text, stock integer);\n")
	update := []byte{}
	for id, rank := range r.Perm(rows) {
		create = fmt.Appendf(create, "insert into item values (%d, '%016x%016x', %d);\n", id, r.Uint64(), r.Uint64(), r.IntN(999))
		if rank < 50 {
			update = fmt.Appendf(update, "update item set stock = stock + 1 where id = %d;\n", id)
		}
	}
	first, err = run(create)
	if err != nil {
		return nil, nil, err
	}
	second, err = run(update)
	return first, second, err
}

// growingLogs appends 2 % more rows.
func growingLogs(_ *testbed, rows int) (first, second []byte, err error) {
	r := rand.New(rand.NewPCG(3, 0))
	for i := range rows + max(1, rows/50) {
		if i == rows {
			first = bytes.Clone(second)
		}
		at := time.Unix(1_790_000_000+int64(i), 0).UTC()
		second = fmt.Appendf(second, "%s till=%d receipt=%016x\n", at.Format(time.RFC3339), r.IntN(9), r.Uint64())
	}
	return first, second, nil
}
