// Package credentials finds the token of a command, and decides to which nodes the command presents it and through
// which gateways it connects.
package credentials
