package lint

import (
	"cmp"
	"flag"
	"fmt"
	"go/types"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

var release = flag.String("record-api", "", "add the API of the release that is checked out in this directory to testdata")

// apiFile lists the Go API of the last release, one feature per line.
const apiFile = "testdata/api.txt"

// stablePackages are the packages whose exported names are fixed.
var stablePackages = []string{"api/...", "sdk", "client", "model/foreign"}

// TestReleasedGoAPIIsIntact fails if a name, field, method or signature of a release has changed, or if a struct is no
// longer comparable. It does not use apidiff, which also fixes the types of other packages that a signature names.
func TestReleasedGoAPIIsIntact(t *testing.T) {
	checkReleased(t, apiFile, goAPI(t, cmp.Or(*release, "../..")))
}

// checkReleased fails for each line of file that is not a current feature. With -record-api, it adds the features to the
// file instead.
func checkReleased(t *testing.T, file string, features map[string]bool) {
	t.Helper()
	recorded := readLines(t, file)
	if *release != "" {
		all := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(recorded, maps.Keys(features)))))
		if err := os.WriteFile(file, []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, feature := range recorded {
		if !features[feature] {
			t.Errorf("removed or changed: %s", feature)
		}
	}
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(content), func(r rune) bool { return r == '\n' })
}

// goAPI returns the features of the checkout in dir.
func goAPI(t *testing.T, dir string) map[string]bool {
	t.Helper()
	api := newAPI()
	api.addPackages(loadIn(t, dir, packages.NeedTypes, stablePackages...))
	return api.features
}

// api collects the features that are reachable from the exported names of packages.
type api struct {
	features map[string]bool
	visited  map[*types.TypeName]bool
}

func newAPI() *api {
	return &api{features: map[string]bool{}, visited: map[*types.TypeName]bool{}}
}

func (a *api) add(name, format string, args ...any) {
	a.features[name+": "+fmt.Sprintf(format, args...)] = true
}

func (a *api) addPackages(loaded map[string]*packages.Package) {
	for path, p := range loaded {
		for _, name := range p.Types.Scope().Names() {
			object := p.Types.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			kind, _, _ := strings.Cut(object.String(), " ")
			if description := a.describe(object.Type()); kind != "type" {
				a.add(path+"."+name, "%s %s", kind, description)
			} else if description != path+"."+name {
				a.add(path+"."+name, "alias %s", description)
			}
		}
	}
}

// describe formats a type without parameter names, and adds the features of the named types in it.
func (a *api) describe(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.String() == "encoding/json/jsontext.Value" {
			return "encoding/json.RawMessage" // The releases name this alias.
		}
		return a.addNamed(t)
	case *types.Pointer:
		return "*" + a.describe(t.Elem())
	case *types.Slice:
		return "[]" + a.describe(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), a.describe(t.Elem()))
	case *types.Map:
		return "map[" + a.describe(t.Key()) + "]" + a.describe(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + a.describe(t.Elem())
	case *types.Tuple:
		var list []string
		for v := range t.Variables() {
			list = append(list, a.describe(v.Type()))
		}
		return "(" + strings.Join(list, ", ") + ")"
	case *types.Signature:
		params := a.describe(t.Params())
		if t.Variadic() {
			params += "..."
		}
		return params + " " + a.describe(t.Results())
	default:
		return strings.ReplaceAll(types.TypeString(t, func(*types.Package) string { return "" }), "interface{}", "any")
	}
}

// protobufBoilerplate matches the methods that follow from a message's or enum's other features.
var protobufBoilerplate = regexp.MustCompile(`^(Get[A-Z].*|Reset|String|Proto.*|.*Descriptor|Enum|Number|Type)$`)

// addNamed adds the exported members of a stable type, and returns its name. Another type of this module is free to move and
// change, so it is named without its package.
func (a *api) addNamed(t *types.Named) string {
	object := t.Obj()
	if object.Pkg() == nil {
		return object.Name()
	}
	path, ours := strings.CutPrefix(object.Pkg().Path(), module)
	name := path + "." + object.Name()
	isStable := ours && (slices.Contains(stablePackages, path) || strings.HasPrefix(path, "api/"))
	if ours && !object.Exported() {
		name = "unexported"
	} else if ours && !isStable {
		name = object.Name()
	}
	if isStable && !a.visited[object] {
		a.visited[object] = true
		a.addMembers(name, t.Origin(), strings.HasPrefix(path, "api/"))
	}
	for argument := range t.TypeArgs().Types() {
		name += "[" + a.describe(argument) + "]"
	}
	return name
}

func (a *api) addMembers(name string, t *types.Named, generated bool) {
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		a.add(name, "type struct")
		if types.Comparable(t) { // Programs may use == on it, or use it as a map key.
			a.add(name, "comparable")
		}
		for field := range underlying.Fields() {
			if field.Exported() {
				a.add(name+"."+field.Name(), "field %s", a.describe(field.Type()))
			}
		}
	case *types.Interface:
		var methods []string
		for method := range underlying.Methods() {
			if method.Exported() {
				methods = append(methods, method.Name())
				a.add(name+"."+method.Name(), "method %s", a.describe(method.Type()))
			}
		}
		// A new method breaks implementations, except those of gRPC services, which embed a generated default.
		if generated {
			methods = nil
		}
		a.add(name, "type interface %v", methods)
		return
	default:
		a.add(name, "type %s", a.describe(underlying))
	}
	for kind, receiver := range map[string]types.Type{"method": t, "pointer method": types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if m := method.Obj(); m.Exported() && !(generated && protobufBoilerplate.MatchString(m.Name())) {
				a.add(name+"."+m.Name(), "%s %s", kind, a.describe(m.Type()))
			}
		}
	}
}
