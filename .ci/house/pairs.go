package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// checkPairs reports each statement below root that assigns two expressions. It accepts a swap, the header of a for
// loop, and three kinds of definition: two constants, two simple values, and the operands of an if or switch header.
func checkPairs(root ast.Node, report func(pos token.Pos, why string)) {
	const why = "the statement assigns two expressions: give each assignment its own line"
	inHeader := make(map[ast.Stmt]bool)
	inLoopHeader := make(map[ast.Stmt]bool)
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ForStmt:
			inLoopHeader[n.Init] = true
			inLoopHeader[n.Post] = true
		case *ast.IfStmt:
			inHeader[n.Init] = true
		case *ast.SwitchStmt:
			inHeader[n.Init] = true
		case *ast.AssignStmt:
			if len(n.Rhs) != 2 || inLoopHeader[n] || isSwap(n) {
				break
			}
			isNatural := n.Tok == token.DEFINE && (inHeader[n] || areSimple(n.Rhs...))
			if !isNatural {
				report(n.Pos(), why)
			}
		case *ast.GenDecl:
			return n.Tok == token.VAR
		case *ast.ValueSpec:
			if len(n.Values) == 2 && !areSimple(n.Values...) {
				report(n.Pos(), why)
			}
		}
		return true
	})
}

// isSwap reports whether a pair has the form "a, b = b, a".
func isSwap(pair *ast.AssignStmt) bool {
	text := types.ExprString
	return len(pair.Lhs) == 2 && text(pair.Lhs[0]) == text(pair.Rhs[1]) && text(pair.Lhs[1]) == text(pair.Rhs[0])
}

func areSimple(values ...ast.Expr) bool {
	return !slices.ContainsFunc(values, isComputed)
}

// isComputed reports whether e is more than a name, a basic literal, a field or an element.
func isComputed(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident, *ast.BasicLit:
		return false
	case *ast.SelectorExpr:
		return isComputed(e.X)
	case *ast.IndexExpr:
		return !areSimple(e.X, e.Index)
	case *ast.UnaryExpr:
		return e.Op != token.SUB || isComputed(e.X)
	}
	return true
}
