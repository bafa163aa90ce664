package spool

import (
	"fmt"
	"strconv"
)

// A numbered inbox publishes each file as <number>.<name>, for example 000000000042.order-17.json.
// The number has a fixed width, so the names sort in the order of publication.
const (
	// NumberBytes is the length of the number and its dot.
	NumberBytes = numberDigits + 1
	// MaxNumber is the highest number that fits. The first number is 1.
	MaxNumber = 999_999_999_999
	// NumberedFlag is the name of a flag file in the directory .relay of an inbox. The file
	// exists if the inbox was numbered when a node last opened it.
	NumberedFlag = "numbered"

	numberDigits = 12
)

// NumberedName returns name with the number as a prefix. number must be between 1 and MaxNumber.
// The result is NumberBytes longer than name, so it may fail CheckName.
func NumberedName(number uint64, name string) string {
	return fmt.Sprintf("%0*d.%s", numberDigits, number, name)
}

// SplitNumberedName is the inverse of NumberedName. If numbered has no number, or the rest of it is
// empty or begins with a dot, the result is 0, numbered and false.
func SplitNumberedName(numbered string) (number uint64, name string, ok bool) {
	if len(numbered) <= NumberBytes || numbered[numberDigits] != '.' || numbered[NumberBytes] == '.' {
		return 0, numbered, false
	}
	number, err := strconv.ParseUint(numbered[:numberDigits], 10, 64)
	if err != nil || number == 0 {
		return 0, numbered, false
	}
	return number, numbered[NumberBytes:], true
}
