package main

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
)

// socketCalls are the names in package net that reach the kernel's network.
var socketCalls = []string{
	"Dial*", "Listen", "ListenConfig", "ListenPacket", "ListenTCP", "ListenUDP", "Lookup*", "Resolve*", "DefaultResolver", "Interface*",
}

const useMachine = "use the node's dial.Machine, so that the node also runs on a simulated network"

// mustUseMachine reports whether a file is a part of a running node.
func mustUseMachine(file string) bool {
	isNode := within(file, "node") || within(file, "httpapi") || within(file, "membership")
	isKernel := file == "httpapi/dial/stack.go"
	isCheck := file == "node/config/preflight/ports.go" // tests the ports for a command, before a node starts
	isHelper := supportsTests(file) || within(file, "node/nodetest")
	return isNode && !isKernel && !isCheck && !isHelper
}

// omitsMachine reports whether n is a dial.Dialer or a dial.Relay without the field From, which would use the kernel.
func omitsMachine(n ast.Node) bool {
	literal, ok := n.(*ast.CompositeLit)
	if !ok || literal.Type == nil || !slices.Contains([]string{"dial.Dialer", "dial.Relay"}, types.ExprString(literal.Type)) {
		return false
	}
	return !slices.ContainsFunc(literal.Elts, func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && types.ExprString(field.Key) == "From"
	})
}

var (
	socketError = regexp.MustCompile(`^syscall\.E(CONN|ADDR|HOSTUNREACH|NET)`)
	unixFile    = regexp.MustCompile(`_(linux|unix)\.go$`)
)

// missesWindowsError reports whether n compares an error with a socket error of Unix, in a file that Windows also runs.
func missesWindowsError(file string, n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) != 2 || supportsTests(file) || unixFile.MatchString(file) {
		return false
	}
	return types.ExprString(call.Fun) == "errors.Is" && socketError.MatchString(types.ExprString(call.Args[1]))
}
