package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strings"
)

// maxUnnamedFields is the most fields that a struct literal may list without their names.
const maxUnnamedFields = 3

// maxAssigned is the most expressions that one statement may assign. checkPairs decides which pairs are allowed.
const maxAssigned = 2

// checkStatements reports each statement below root that hides a step or a field from its reader.
func checkStatements(root ast.Node, report func(pos token.Pos, why string)) {
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			checkHeader(n.Init, report)
			if continuesChain(n) {
				report(n.Pos(), "this step runs only if the step before it succeeded: return at the first error")
			}
		case *ast.SwitchStmt:
			checkHeader(n.Init, report)
		case *ast.AssignStmt:
			checkAssigned(n.Rhs, report)
		case *ast.ValueSpec:
			checkAssigned(n.Values, report)
		case *ast.CompositeLit:
			checkLiteral(n, n.Type, report)
		}
		return true
	})
}

// checkAssigned reports an assignment or a declaration that has too many values.
func checkAssigned(values []ast.Expr, report func(pos token.Pos, why string)) {
	if len(values) > maxAssigned {
		report(values[0].Pos(), fmt.Sprintf("the statement assigns %d expressions: split it", len(values)))
	}
}

// checkHeader reports the first statement of an if or switch header, unless it only sets variables.
func checkHeader(init ast.Stmt, report func(pos token.Pos, why string)) {
	if init == nil {
		return
	}
	assignment, ok := init.(*ast.AssignStmt)
	if !ok || slices.ContainsFunc(assignment.Lhs, isNotVariable) {
		report(init.Pos(), "the header stores a field or makes a call of its own: give that statement its own line")
	}
}

func isNotVariable(e ast.Expr) bool {
	_, ok := e.(*ast.Ident)
	return !ok
}

// continuesChain reports whether s has the form "if err == nil { err = … }".
func continuesChain(s *ast.IfStmt) bool {
	test, ok := s.Cond.(*ast.BinaryExpr)
	for ok && test.Op == token.LAND {
		test, ok = test.X.(*ast.BinaryExpr)
	}
	if !ok || test.Op != token.EQL || nameOf(test.Y) != "nil" || len(s.Body.List) == 0 {
		return false
	}
	tested := nameOf(test.X)
	if !strings.HasSuffix(strings.ToLower(tested), "err") {
		return false
	}
	assignment, ok := s.Body.List[len(s.Body.List)-1].(*ast.AssignStmt)
	if !ok || assignment.Tok != token.ASSIGN {
		return false
	}
	return slices.ContainsFunc(assignment.Lhs, func(e ast.Expr) bool { return nameOf(e) == tested })
}

// nameOf returns the name of an identifier, and "" for any other expression.
func nameOf(e ast.Expr) string {
	if id, ok := e.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

// checkLiteral reports a literal of type typ that lists too many fields without their names. It also checks the
// elements that omit their type. The check reads no declarations, so it treats each named type as a struct.
func checkLiteral(lit *ast.CompositeLit, typ ast.Expr, report func(pos token.Pos, why string)) {
	switch typ := typ.(type) {
	case nil: // the enclosing literal has the type
	case *ast.ArrayType:
		checkElements(lit, typ.Elt, report)
	case *ast.MapType:
		checkElements(lit, typ.Value, report)
	default:
		if len(lit.Elts) <= maxUnnamedFields {
			return
		}
		if _, isNamed := lit.Elts[0].(*ast.KeyValueExpr); !isNamed {
			report(lit.Pos(), fmt.Sprintf("the literal lists %d fields without their names: name them", len(lit.Elts)))
		}
	}
}

func checkElements(lit *ast.CompositeLit, typ ast.Expr, report func(pos token.Pos, why string)) {
	for _, element := range lit.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			element = pair.Value
		}
		if inner, ok := element.(*ast.CompositeLit); ok && inner.Type == nil {
			checkLiteral(inner, typ, report)
		}
	}
}
