package view

import (
	"strings"
	"time"
)

// DescribeTokens lists token ids after the word "token" or "tokens".
func DescribeTokens(ids []string) string {
	if len(ids) == 1 {
		return "token " + ids[0]
	}
	return "tokens " + strings.Join(ids, ", ")
}

// ExpiryLayout is the time layout for the expiry of a token.
const ExpiryLayout = "2006-01-02 15:04"

// TokenState returns the column STATE of a token.
func TokenState(expires time.Time, revoked bool) string {
	switch {
	case revoked:
		return "revoked"
	case time.Now().After(expires):
		return "expired"
	}
	return "valid"
}
