package routing

import (
	"errors"
	"fmt"
	"path"
	"reflect"
	"strings"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/vm"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// MaxExpressionBytes limits the length of an expression, and therefore the depth of its syntax
// tree. The expr library limits the number of terms.
const MaxExpressionBytes = 64 << 10

// expression is a compiled routing expression. It is immutable.
type expression struct {
	program *vm.Program
}

// exprFacts are the variables available to an expression.
type exprFacts struct {
	Name   string `expr:"name"`
	Size   int64  `expr:"size"`
	Ext    string `expr:"ext"`
	Outbox string `expr:"outbox"`
}

// exprFunctions are the functions that an expression may call. None evaluates a subexpression in a
// loop or returns more text than it receives. Functions such as replace, repeat and join are
// excluded because a few dozen nested calls can exhaust memory.
var exprFunctions = map[string]bool{
	"abs":         true,
	"concat":      true,
	"first":       true,
	"hasPrefix":   true,
	"hasSuffix":   true,
	"indexOf":     true,
	"int":         true,
	"last":        true,
	"lastIndexOf": true,
	"len":         true,
	"lower":       true,
	"max":         true,
	"min":         true,
	"split":       true,
	"trim":        true,
	"trimPrefix":  true,
	"trimSuffix":  true,
	"upper":       true,
}

// compileExpression parses and type-checks an expression. It rejects unbounded constructs.
func compileExpression(text string) (_ *expression, err error) {
	defer func() {
		if r := recover(); r != nil { // a panic in the expr library must not stop the node
			err = errors.New("invalid expression")
		}
	}()
	if len(text) > MaxExpressionBytes {
		return nil, fmt.Errorf("longer than %d bytes", MaxExpressionBytes)
	}
	tree, err := parser.Parse(text)
	if err != nil {
		return nil, exprError(err)
	}
	var limit boundsChecker
	ast.Walk(&tree.Node, &limit)
	if limit.err != nil {
		return nil, limit.err
	}
	program, err := expr.Compile(text, expr.Env(exprFacts{}), expr.AsAny())
	if err != nil {
		return nil, exprError(err)
	}
	if err := checkResult(program.Node().Type()); err != nil {
		return nil, err
	}
	return &expression{program: program}, nil
}

// eval returns the clusters for a file. It never panics.
func (e *expression) eval(f FileFacts) (clusters []fsm.ClusterName, err error) {
	defer func() {
		if r := recover(); r != nil {
			clusters = nil
			err = fmt.Errorf("%v", r)
		}
	}()
	value, err := expr.Run(e.program, exprFacts{
		Name:   f.Name,
		Size:   f.Size,
		Ext:    path.Ext(f.Name),
		Outbox: f.Outbox,
	})
	if err != nil {
		return nil, exprError(err)
	}
	return clustersOf(value)
}

// boundsChecker is an AST visitor that records the first construct whose evaluation could be unbounded.
type boundsChecker struct{ err error }

// Visit implements ast.Visitor.
func (b *boundsChecker) Visit(node *ast.Node) {
	if b.err == nil {
		b.err = unbounded(*node)
	}
}

func unbounded(node ast.Node) error {
	switch n := node.(type) {
	case *ast.BuiltinNode:
		if !exprFunctions[n.Name] {
			return fmt.Errorf("function %s is not available", n.Name)
		}
	case *ast.BinaryNode:
		if n.Operator == ".." {
			return errors.New("ranges (..) are not available")
		}
	case *ast.VariableDeclaratorNode:
		// let a = name + name; let b = a + a; … doubles with every step.
		return errors.New("variables (let) are not available")
	case *ast.PredicateNode, *ast.PointerNode, *ast.SequenceNode:
		return errors.New("loops and sequences are not available")
	}
	return nil
}

// checkResult rejects a result type that can never be a cluster name or a list of names.
func checkResult(t reflect.Type) error {
	if t == nil {
		return nil // nil, or unknown until evaluation
	}
	switch t.Kind() {
	case reflect.String, reflect.Interface:
		return nil
	case reflect.Slice:
		if k := t.Elem().Kind(); k == reflect.String || k == reflect.Interface {
			return nil
		}
	}
	return fmt.Errorf("the expression returns %s instead of a string, a list of strings or nil", t)
}

// exprError reduces an error from the expr library to one line.
func exprError(err error) error {
	var at *file.Error
	if !errors.As(err, &at) {
		return errors.New(firstLine(err.Error()))
	}
	if at.Line == 0 {
		return errors.New(firstLine(at.Message))
	}
	where := fmt.Sprintf("character %d", at.Column+1)
	if at.Line > 1 {
		where = fmt.Sprintf("line %d, %s", at.Line, where)
	}
	return fmt.Errorf("%s (%s of the expression)", firstLine(at.Message), where)
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}
