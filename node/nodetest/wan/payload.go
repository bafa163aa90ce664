package wan

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// File is a generated payload. The generators return the same files for the same arguments.
type File struct {
	Name string
	Data []byte
}

// TotalBytes returns the sum of the sizes of files.
func TotalBytes(files []File) (total int64) {
	for _, f := range files {
		total += int64(len(f.Data))
	}
	return total
}

// Readings returns n consecutive JSON readings of one truck, starting with number first. A reading
// has about 268 bytes. Its name and content depend only on its number.
func Readings(first, n int) []File {
	const format = `{"device":"truck-0417","seq":%d,"time":%q,"firmware":"4.12.1",` +
		`"position":{"lat":%.6f,"lon":%.6f,"heading":%d},"speed_kmh":%.1f,` +
		`"cargo":{"temperature_c":%.2f,"humidity":%d,"door":"closed"},"battery_v":%.2f,"rssi":%d,"status":"ok"}`
	files := make([]File, 0, n)
	for i := first; i < first+n; i++ {
		r := rand.New(rand.NewChaCha8(seedBytes(uint64(i))))
		at := time.Unix(1_790_000_000+int64(i), r.Int64N(1e9)).UTC()
		lat := 48.1 + (float64(i)+r.Float64())*1e-4
		lon := 11.5 + (2*float64(i)+r.Float64())*1e-4
		files = append(files, File{
			Name: fmt.Sprintf("truck-0417-%d.json", at.Unix()),
			Data: fmt.Appendf(nil, format, 81000+i, at.Format("2006-01-02T15:04:05.000Z"), lat, lon, 80+r.IntN(30),
				78+6*r.NormFloat64(), 4+0.4*r.NormFloat64(), 60+r.IntN(10), 24.2+0.1*r.NormFloat64(), -60-r.IntN(40)),
		})
	}
	return files
}

// Logs returns n CSV sales logs of 100 KiB, starting with number first. A log compresses to about a
// fifth of its size. Its name and content depend only on its number.
func Logs(first, n int) []File {
	const size = 100 << 10
	quantities := []int{1, 1, 1, 1, 2, 2, 3}
	payments := []string{"card", "card", "cash"}
	files := make([]File, 0, n)
	for i := first; i < first+n; i++ {
		r := rand.New(rand.NewChaCha8(seedBytes(uint64(i))))
		data := make([]byte, 0, size+100)
		for row := 0; len(data) < size; row++ {
			// Articles follow a Pareto distribution: a few account for most sales.
			article := int(math.Mod(math.Pow(1-r.Float64(), -1/0.6), 9000))
			data = fmt.Appendf(data, "2026-07-01T%02d:%02d:%02d.%03dZ,till-%d,%d,SKU-%05d,%d,%.2f,EUR,%s,ok\n",
				i%24, row/60, row%60, r.IntN(1000), r.IntN(6), 4_000_000+i*2000+row/3, article,
				quantities[r.IntN(len(quantities))], float64(49+r.IntN(2950))/100, payments[r.IntN(len(payments))])
		}
		files = append(files, File{Name: fmt.Sprintf("sales-%05d.csv", i), Data: data[:size]})
	}
	return files
}

// Incompressible returns a file of size random bytes. Its name and content depend on seed.
func Incompressible(seed uint64, size int) File {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8(seedBytes(seed)).Read(data) // never fails
	return File{Name: fmt.Sprintf("video-%05d.bin", seed), Data: data}
}

func seedBytes(seed uint64) (b [32]byte) {
	binary.LittleEndian.PutUint64(b[:], seed)
	return b
}
