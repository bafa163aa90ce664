package spool

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
)

const (
	nameSumBytes = 8
	poolSumBytes = 4
	// maxSuffixes is the number of suffixes that [NameSum.Restore] tries to remove.
	maxSuffixes = 4
	// MaxPathSums is the number of paths in a [PathSums].
	MaxPathSums = 3
)

// NameSum is a hash of a name. It has 16 lower-case hexadecimal digits.
type NameSum string

// SumOfName returns the NameSum of a name or a path.
func SumOfName(name string) NameSum {
	sum := sha256.Sum256([]byte(name))
	return NameSum(hex.EncodeToString(sum[:nameSumBytes]))
}

var numberSuffix = regexp.MustCompile(`~[0-9]+`)

// Restore returns the name that has the sum, given that name with suffixes from [SuffixedName]. It returns any other
// name unchanged.
func (s NameSum) Restore(name string) string {
	suffixes := numberSuffix.FindAllStringIndex(name, -1)
	candidates := []string{name}
	for _, at := range slices.Backward(suffixes[max(0, len(suffixes)-maxSuffixes):]) {
		for _, longer := range candidates {
			candidates = append(candidates, longer[:at[0]]+longer[at[1]:])
		}
	}
	for _, candidate := range candidates[1:] {
		if SumOfName(candidate) == s {
			return candidate
		}
	}
	return name
}

// PathSums is a small set of inputs' paths. It is the concatenation of their sums, and the zero value is empty.
type PathSums string

// With adds a path, unless the set has it or has [MaxPathSums] others.
func (s PathSums) With(path string) PathSums {
	if s.Has(path) || len(s) >= MaxPathSums*2*nameSumBytes {
		return s
	}
	return s + PathSums(SumOfName(ShortenPath(path)))
}

// Has reports whether the set has a path, which may be shortened. The set must be valid.
func (s PathSums) Has(path string) bool {
	for ; s != ""; s = s[2*nameSumBytes:] {
		if NameSum(s[:2*nameSumBytes]) == SumOfName(ShortenPath(path)) {
			return true
		}
	}
	return false
}

// IsValid reports whether [PathSums.With] can produce the text.
func (s PathSums) IsValid() bool {
	n := len(s) / (2 * nameSumBytes)
	return n <= MaxPathSums && isHexOf(string(s), n*nameSumBytes)
}

// PoolSum is a hash of a cluster's name. It has 8 lower-case hexadecimal digits.
type PoolSum string

func sumOfPool(pool string) PoolSum { return PoolSum(SumOfName(pool)[:2*poolSumBytes]) }
