package node

import (
	"io/fs"
	"net/http"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// footprint has the size of each place in which a node keeps something.
type footprint map[string]int

// footprintMeter measures a member. It has one token and one connection, so that a measurement adds nothing.
type footprintMeter struct {
	member *resident
	client *http.Client
	token  string
}

func newFootprintMeter(member *resident) footprintMeter {
	t := member.world.t
	t.Helper()
	token, err := member.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Scopes: []string{"read"}, Valid: "720h"})
	member.world.must(err)
	return footprintMeter{member: member, client: browser(t, member.Node), token: token.Text}
}

// measure counts the series of each metric, the goroutines of the process, the elements of the node's maps and slices
// by their fields, its files, and the bytes of each file.
func (m footprintMeter) measure() footprint {
	t := m.member.world.t
	t.Helper()
	sizes := footprint{}
	response, metrics := fetch(t, m.client, http.MethodGet, "https://"+m.member.name+":"+httpapi.DefaultPort+"/metrics", "Bearer "+m.token, "")
	if response.StatusCode != http.StatusOK {
		t.Fatalf("the metrics: %s %s", response.Status, metrics)
	}
	for line := range strings.Lines(metrics) {
		if !strings.HasPrefix(line, "#") {
			sizes["metric "+line[:strings.IndexAny(line, "{ ")]]++
		}
	}
	synctest.Wait()
	sizes["goroutines"] = runtime.NumGoroutine()
	walk := memoryWalk{sizes: sizes, seen: map[reference]bool{}}
	walk.add("node", reflect.ValueOf(m.member.Node))
	m.member.world.must(filepath.WalkDir(m.member.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || strings.HasSuffix(path, ".result") {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if filepath.Base(filepath.Dir(path)) != "deletions" { // see mayGrow
			sizes["files and directories"]++
		}
		if !e.IsDir() {
			sizes["file "+strings.TrimPrefix(path, m.member.dir+"/")] = int(info.Size())
		}
		return nil
	}))
	return sizes
}

type reference struct {
	address uintptr
	to      reflect.Type
}

// memoryWalk adds up the lengths of the maps and slices that a value refers to. It does not look into functions,
// channels and the types of other modules.
type memoryWalk struct {
	sizes footprint
	seen  map[reference]bool
}

func (w memoryWalk) add(field string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Interface:
		w.add(field, v.Elem())
	case reflect.Pointer:
		if w.visit(v) {
			w.add(field, v.Elem())
		}
	case reflect.Struct:
		w.addFields(field, v)
	case reflect.Map:
		if !w.visit(v) {
			return
		}
		w.sizes[field] += v.Len()
		for entry := v.MapRange(); entry.Next(); {
			w.add(field, entry.Value())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 || !w.visit(v) {
			return
		}
		w.sizes[field] += v.Len()
		for i := range v.Len() {
			w.add(field, v.Index(i))
		}
	}
}

func (w memoryWalk) addFields(field string, v reflect.Value) {
	const module = "github.com/bucket-relay/bucket-relay/"
	t := v.Type()
	if t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[") {
		load, _ := reflect.PointerTo(t).MethodByName("Load")
		w.add(field, reflect.NewAt(load.Type.Out(0).Elem(), v.FieldByName("v").UnsafePointer()))
		return
	}
	isOurs := t.PkgPath() == "" || strings.HasPrefix(t.PkgPath(), module)
	if !isOurs || strings.HasSuffix(t.PkgPath(), "simnet") {
		return
	}
	typeName := strings.ReplaceAll(t.String(), module, "")
	for i := range v.NumField() {
		w.add(typeName+"."+t.Field(i).Name, v.Field(i))
	}
}

// visit records a reference, and reports whether it is new and not nil.
func (w memoryWalk) visit(v reflect.Value) bool {
	r := reference{v.Pointer(), v.Type()}
	if v.IsNil() || w.seen[r] {
		return false
	}
	w.seen[r] = true
	return true
}
