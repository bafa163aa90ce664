package spool

import (
	"cmp"
	"strings"
)

// CompareNames compares names in natural order, so that n2 sorts before n10.
func CompareNames(a, b string) int {
	restA, restB := a, b
	for restA != "" && restB != "" {
		numberA := leadingDigits(restA)
		numberB := leadingDigits(restB)
		c := cmp.Compare(restA[0], restB[0])
		if numberA != "" && numberB != "" {
			restA = restA[len(numberA):]
			restB = restB[len(numberB):]
			numberA = strings.TrimLeft(numberA, "0")
			numberB = strings.TrimLeft(numberB, "0")
			c = cmp.Or(cmp.Compare(len(numberA), len(numberB)), cmp.Compare(numberA, numberB))
		} else {
			restA = restA[1:]
			restB = restB[1:]
		}
		if c != 0 {
			return c
		}
	}
	return cmp.Or(cmp.Compare(len(restA), len(restB)), cmp.Compare(a, b))
}

// leadingDigits returns the leading digits of text.
func leadingDigits(text string) string {
	return text[:len(text)-len(strings.TrimLeft(text, "0123456789"))]
}
