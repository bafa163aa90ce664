package main

import (
	"go/ast"
	"go/token"
	"go/types"
)

// checkLocks reports each function of package delivery that takes a mutex named mu of anything but its receiver. The
// queue's mutex guards so much that all its users must be found among the methods of the queue and of its parts.
func checkLocks(file string, parsed *ast.File, report func(token.Pos, string)) {
	if !within(file, "node/sending/delivery") {
		return
	}
	for _, declaration := range parsed.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		ast.Inspect(function, func(n ast.Node) bool {
			if owner := lockedOwner(n); owner != "" && owner != receiverOf(function) {
				report(n.Pos(), "the function takes the mutex of "+owner+": make that step a method of its type")
			}
			return true
		})
	}
}

// lockedOwner returns X if n is X.mu.Lock or one of its variants, and otherwise "".
func lockedOwner(n ast.Node) string {
	method, ok := n.(*ast.SelectorExpr)
	if !ok || !matches("*Lock", method.Sel.Name) {
		return ""
	}
	mutex, ok := method.X.(*ast.SelectorExpr)
	if !ok || mutex.Sel.Name != "mu" {
		return ""
	}
	return types.ExprString(mutex.X)
}

// receiverOf returns the name of a method's receiver, or "".
func receiverOf(function *ast.FuncDecl) string {
	if function.Recv.NumFields() == 0 || len(function.Recv.List[0].Names) == 0 {
		return ""
	}
	return function.Recv.List[0].Names[0].Name
}
