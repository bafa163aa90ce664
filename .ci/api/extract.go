package main

import (
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// extract returns a package with only the API that p promises. The result also declares
// the types from other packages of the module. apidiff would compare those only by name, so it would miss a
// removed field, and reject a type that has moved and left an alias.
func extract(pkg *types.Package, p promise) *types.Package {
	e := extractor{
		from:   pkg,
		to:     types.NewPackage(pkg.Path(), pkg.Name()),
		module: strings.TrimSuffix(pkg.Path(), p.dir),
		copies: map[*types.Named]*types.Named{},
		only:   map[types.Type][]string{},
	}
	for name, members := range p.only {
		if named := namedBy(pkg.Scope().Lookup(name)); named != nil {
			e.only[named.Underlying()] = members
		}
	}
	var others []types.Object
	for _, name := range pkg.Scope().Names() {
		switch obj := pkg.Scope().Lookup(name); {
		case !obj.Exported():
		case p.isRoot(obj):
			e.declare(obj)
		default:
			others = append(others, obj)
		}
	}
	e.sealed = true
	for _, obj := range slices.DeleteFunc(others, func(obj types.Object) bool { return e.copies[namedBy(obj)] == nil }) {
		e.declare(obj)
	}
	return e.to
}

// namedBy returns the defined type that obj names, or nil.
func namedBy(obj types.Object) *types.Named {
	if _, ok := obj.(*types.TypeName); !ok {
		return nil
	}
	named, _ := types.Unalias(obj.Type()).(*types.Named)
	return named
}

// An extractor copies declarations from one package to another.
type extractor struct {
	from, to *types.Package
	module   string // the prefix of the module's import paths
	copies   map[*types.Named]*types.Named
	only     map[types.Type][]string // promise.only, by underlying type

	sealed    bool // all types that the roots reach have been copied
	unreached int  // counts the later uses of the package's other types
}

func (e *extractor) declare(obj types.Object) {
	t := e.copy(obj.Type())
	scope := e.to.Scope()
	switch obj := obj.(type) {
	case *types.Const:
		scope.Insert(types.NewConst(token.NoPos, e.to, obj.Name(), t, obj.Val()))
	case *types.Var:
		scope.Insert(types.NewVar(token.NoPos, e.to, obj.Name(), t))
	case *types.Func:
		scope.Insert(types.NewFunc(token.NoPos, e.to, obj.Name(), t.(*types.Signature)))
	case *types.TypeName:
		name := types.NewTypeName(token.NoPos, e.to, obj.Name(), nil)
		types.NewAlias(name, t)
		scope.Insert(name)
		if named := namedBy(obj); e.copies[named] != nil {
			e.copyMethods(named)
		}
	}
}

// includes reports whether promise.only admits a field or method of t.
func (e *extractor) includes(t types.Type, member types.Object) bool {
	members, limited := e.only[t.Underlying()]
	return !limited || slices.Contains(members, member.Name())
}

// copyMethods adds the exported methods of a type to its copy, including the promoted ones.
func (e *extractor) copyMethods(t *types.Named) {
	ofValue := types.NewMethodSet(t)
	for selection := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		method := selection.Obj()
		before := e.unreached
		if !method.Exported() || !e.includes(t, method) {
			continue
		}
		var receiver types.Type = e.copies[t]
		if ofValue.Lookup(nil, method.Name()) == nil {
			receiver = types.NewPointer(receiver)
		}
		signature := e.copySignature(types.NewParam(token.NoPos, e.to, "", receiver), method.Type().(*types.Signature))
		if e.unreached == before {
			e.copies[t].AddMethod(types.NewFunc(token.NoPos, e.to, method.Name(), signature))
		}
	}
}

func (e *extractor) copy(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return e.copyNamed(t)
	case *types.Pointer:
		return types.NewPointer(e.copy(t.Elem()))
	case *types.Slice:
		return types.NewSlice(e.copy(t.Elem()))
	case *types.Array:
		return types.NewArray(e.copy(t.Elem()), t.Len())
	case *types.Map:
		return types.NewMap(e.copy(t.Key()), e.copy(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), e.copy(t.Elem()))
	case *types.Signature:
		return e.copySignature(nil, t)
	case *types.Struct:
		var fields []*types.Var
		for f := range t.Fields() {
			if (f.Exported() || f.Embedded()) && e.includes(t, f) {
				fields = append(fields, types.NewField(token.NoPos, e.to, f.Name(), e.copy(f.Type()), f.Embedded()))
			}
		}
		return types.NewStruct(fields, nil)
	case *types.Interface:
		var methods []*types.Func
		for m := range t.Methods() {
			methods = append(methods, types.NewFunc(token.NoPos, e.to, m.Name(), e.copySignature(nil, m.Signature())))
		}
		return types.NewInterfaceType(methods, nil).Complete()
	default:
		return t
	}
}

func (e *extractor) copyNamed(t *types.Named) *types.Named {
	pkg := t.Obj().Pkg()
	name := t.Obj().Name()
	switch {
	case e.copies[t] != nil:
		return e.copies[t]
	case pkg == nil || !strings.HasPrefix(pkg.Path(), e.module):
		return t
	case pkg != e.from:
		name = pkg.Name() + "." + name
	case e.sealed:
		e.unreached++
		return t
	}
	copied := types.NewNamed(types.NewTypeName(token.NoPos, e.to, name, nil), nil, nil)
	e.copies[t] = copied // before the fields, which may refer to t
	if _, isStruct := t.Underlying().(*types.Struct); isStruct && e.sealed {
		copied.SetUnderlying(types.NewStruct(nil, nil)) // only a method reaches it, so its fields are not stable
	} else {
		copied.SetUnderlying(e.copy(t.Underlying()))
	}
	return copied
}

func (e *extractor) copySignature(receiver *types.Var, s *types.Signature) *types.Signature {
	copyTuple := func(tuple *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range tuple.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, e.to, "", e.copy(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(receiver, nil, nil, copyTuple(s.Params()), copyTuple(s.Results()), s.Variadic())
}
