package wiretest

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// GenerateSchemas returns the OpenAPI schemas of the roots, which are structs, and of all structs
// that they contain. The result is YAML for components/schemas, sorted by name. dirs are the source
// directories of the types.
//
// A schema has the name of its Go type, unless names maps that name to another. A string type that
// is in names becomes a reference to a schema that the document must define itself.
//
// A field is required unless its json tag has omitempty or omitzero. A required pointer is nullable.
// These struct tags add what the type does not say:
//
//	schema:"Name"     refer to the schema Name
//	required:"false"  a request may omit the field, although Go always sends it
//	example:"30s"     an example value
//
// The first paragraph of a type's or field's comment becomes its description, with JSON names in
// place of field names. Later paragraphs are only for Go programmers.
func GenerateSchemas(dirs []string, names map[string]string, roots ...any) (string, error) {
	g := generator{names: names, comments: map[string]string{}, jsonNames: map[string]string{}, schemas: map[string]string{}}
	for _, dir := range dirs {
		if err := g.readSource(dir); err != nil {
			return "", err
		}
	}
	for _, root := range roots {
		if _, err := g.typeKeywords(reflect.TypeOf(root)); err != nil {
			return "", err
		}
	}
	var out strings.Builder
	for _, name := range slices.Sorted(maps.Keys(g.schemas)) {
		out.WriteString(g.schemas[name])
	}
	return out.String(), nil
}

type generator struct {
	names     map[string]string // schema names by Go type name
	comments  map[string]string // by "Type" or "Type.Field"
	jsonNames map[string]string // by "Type.Field"
	schemas   map[string]string // YAML by schema name
}

// readSource collects the comments and JSON names of all structs in dir.
func (g generator) readSource(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.TYPE {
				for _, spec := range decl.Specs {
					g.readType(spec.(*ast.TypeSpec), decl.Doc)
				}
			}
		}
	}
	return nil
}

func (g generator) readType(spec *ast.TypeSpec, declDoc *ast.CommentGroup) {
	st, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	g.comments[spec.Name.Name] = cmp.Or(spec.Doc, declDoc).Text()
	for _, field := range st.Fields.List {
		if len(field.Names) == 1 && field.Tag != nil {
			key := spec.Name.Name + "." + field.Names[0].Name
			g.comments[key] = cmp.Or(field.Doc, field.Comment).Text()
			g.jsonNames[key], _, _ = strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
		}
	}
}

func reference(schema string) string { return "$ref: '#/components/schemas/" + schema + "'" }

var basicTypes = map[reflect.Kind]string{
	reflect.String:  "type: string",
	reflect.Bool:    "type: boolean",
	reflect.Int:     "type: integer",
	reflect.Int64:   "type: integer, format: int64",
	reflect.Uint64:  "type: integer, format: int64",
	reflect.Float64: "type: number",
}

// typeKeywords returns the keywords that describe t. It generates the schema of any struct in t.
func (g generator) typeKeywords(t reflect.Type) (string, error) {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return "type: string, format: date-time", nil
	case t == reflect.TypeFor[[]byte]():
		return "type: string, format: byte", nil
	case t.Kind() == reflect.Pointer:
		return g.typeKeywords(t.Elem())
	case t.Kind() == reflect.Slice:
		items, err := g.typeKeywords(t.Elem())
		return "type: array, items: { " + items + " }", err
	case t.Kind() == reflect.Map:
		values, err := g.typeKeywords(t.Elem())
		return "type: object, additionalProperties: { " + values + " }", err
	case t.Kind() == reflect.Struct:
		name := cmp.Or(g.names[t.Name()], t.Name())
		return reference(name), g.addSchema(name, t)
	case g.names[t.Name()] != "":
		return reference(g.names[t.Name()]), nil
	case basicTypes[t.Kind()] != "":
		return basicTypes[t.Kind()], nil
	}
	return "", fmt.Errorf("type %v is not supported", t)
}

func (g generator) addSchema(name string, t reflect.Type) error {
	if _, known := g.schemas[name]; known {
		return nil
	}
	g.schemas[name] = "" // ends the recursion if the type contains itself
	var required []string
	var properties strings.Builder
	for _, f := range reflect.VisibleFields(t) {
		jsonName, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || jsonName == "-" {
			continue
		}
		if jsonName == "" {
			return fmt.Errorf("%s.%s has no JSON name", t.Name(), f.Name)
		}
		isRequired := options == "" && f.Tag.Get("required") != "false"
		if isRequired {
			required = append(required, jsonName)
		}
		keywords, err := g.fieldKeywords(t, f, isRequired)
		if err != nil {
			return fmt.Errorf("%s.%s: %w", t.Name(), f.Name, err)
		}
		fmt.Fprintf(&properties, "        %s: { %s }\n", jsonName, keywords)
	}
	schema := "    " + name + ":\n"
	if text := g.description(t.Name(), ""); text != "" {
		schema += "      description: " + quote(text) + "\n"
	}
	schema += "      type: object\n"
	if len(required) > 0 {
		schema += "      required: [" + strings.Join(required, ", ") + "]\n"
	}
	g.schemas[name] = schema + "      properties:\n" + properties.String()
	return nil
}

func (g generator) fieldKeywords(owner reflect.Type, f reflect.StructField, isRequired bool) (string, error) {
	if schema := f.Tag.Get("schema"); schema != "" {
		return reference(schema), nil
	}
	keywords, err := g.typeKeywords(f.Type)
	if err != nil || strings.HasPrefix(keywords, "$ref") { // OpenAPI 3.0 ignores keywords beside $ref
		return keywords, err
	}
	if isRequired && f.Type.Kind() == reflect.Pointer {
		keywords += ", nullable: true"
	}
	if example := f.Tag.Get("example"); example != "" {
		keywords += ", example: " + quote(example)
	}
	if len(f.Index) > 1 { // the comment is in an embedded struct
		owner = owner.FieldByIndex(f.Index[:len(f.Index)-1]).Type
	}
	if text := g.description(owner.Name(), f.Name); text != "" {
		keywords += ", description: " + quote(text)
	}
	return keywords, nil
}

var (
	docLink = regexp.MustCompile(`\[[A-Z][\w.]*\]`)
	// innerName matches a capitalized word that does not start a sentence.
	innerName = regexp.MustCompile(`[^.] [A-Z]\w*`)
)

// description converts the comment of a type, or of its field if field is not empty.
func (g generator) description(typeName, field string) string {
	key, subject := typeName, typeName
	if field != "" {
		key = typeName + "." + field
		subject = field
	}
	text, _, _ := strings.Cut(g.comments[key], "\n\n")
	text = strings.Join(strings.Fields(text), " ")
	if text == "" {
		return ""
	}
	// "Name is the …" becomes "The …", and "Name counts …" becomes "Counts …".
	for _, prefix := range []string{subject + " is ", subject + " are ", subject + " "} {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			text = rest
			break
		}
	}
	text = innerName.ReplaceAllStringFunc(text, func(match string) string {
		before, word, _ := strings.Cut(match, " ")
		if name := g.jsonNames[typeName+"."+word]; name != "" {
			return before + " `" + name + "`"
		}
		return match
	})
	text = docLink.ReplaceAllStringFunc(text, func(link string) string {
		name := strings.Trim(link, "[]")
		return "`" + cmp.Or(g.jsonNames[name], g.names[name], name) + "`"
	})
	if field != "" && !strings.HasSuffix(g.comments[key], ".\n") && !strings.Contains(g.comments[key], "\n\n") {
		return text // a line comment is a phrase, and may start with a literal value
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
