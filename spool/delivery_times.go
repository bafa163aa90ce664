package spool

import (
	"slices"
	"time"
)

// deliveryBounds are the upper bounds of DeliveryTimes, in seconds.
var deliveryBounds = [...]float64{.01, .1, .5, 1, 5, 15, 60, 5 * 60, 15 * 60, 3600, 4 * 3600, 24 * 3600}

// DeliveryTimes is a histogram of the time from a file's claim to its receipt.
type DeliveryTimes struct {
	files [len(deliveryBounds) + 1]uint64 // one bucket per bound, and an overflow bucket
	sum   float64                         // in seconds
}

// DeliveryTimesOf returns the histogram with the given counts, which are not cumulative, and their total time
// in seconds.
func DeliveryTimesOf(counts [len(deliveryBounds) + 1]uint64, sum float64) DeliveryTimes {
	return DeliveryTimes{files: counts, sum: sum}
}

// Add counts a file. A negative duration, caused by a clock adjustment, counts as 0.
func (t *DeliveryTimes) Add(took time.Duration) {
	s := max(0, took.Seconds())
	i, _ := slices.BinarySearch(deliveryBounds[:], s)
	t.files[i]++
	t.sum += s
}

// Join adds the counts of other to t.
func (t *DeliveryTimes) Join(other DeliveryTimes) {
	for i, n := range other.files {
		t.files[i] += n
	}
	t.sum += other.sum
}

// Cumulative returns the number of files, their total time, and the number of files up to each bound.
// Times are in seconds.
func (t DeliveryTimes) Cumulative() (count uint64, sum float64, upTo map[float64]uint64) {
	upTo = map[float64]uint64{}
	for i, bound := range deliveryBounds {
		count += t.files[i]
		upTo[bound] = count
	}
	return count + t.files[len(deliveryBounds)], t.sum, upTo
}
