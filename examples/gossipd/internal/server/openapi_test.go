package server

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// These tests compare openapi.yaml with the daemon.

// proxyRoute is the path that only the listener for proxies serves.
const proxyRoute = "/v1/allow/{limiter}/{header}"

var allMethods = strings.Fields("GET HEAD POST PUT PATCH DELETE OPTIONS TRACE")

// An object is a mapping in the OpenAPI description.
type object map[string]any

func readOpenAPI(t *testing.T) object {
	t.Helper()
	text, err := os.ReadFile("../../openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var spec map[string]any
	if err := yaml.Unmarshal(text, &spec); err != nil {
		t.Fatal(err)
	}
	return spec
}

// at returns the mapping at the given path of names, or nil.
func (o object) at(names ...string) object {
	for _, name := range names {
		o, _ = o[name].(map[string]any)
	}
	return o
}

// list returns the sequence with the given name, or nil.
func (o object) list(name string) []any {
	items, _ := o[name].([]any)
	return items
}

// resolve returns the mapping in the description o that v refers to, or v itself if it is not a reference.
func (o object) resolve(v object) object {
	if ref, ok := v["$ref"].(string); ok {
		return o.at(strings.Split(ref, "/")[1:]...)
	}
	return v
}

// inspectSources calls visit for each syntax node of the packages in dirs, without their tests.
func inspectSources(t *testing.T, visit func(ast.Node), dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		names, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				visit(node)
			}
		}
	}
}

// startWithLimiter starts a daemon with the limiter "api", which admits one request.
func startWithLimiter(t *testing.T) *daemon {
	return startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
		s.RateLimits.Rates = map[string]api.Rate{"api": {Limit: 1, Period: time.Hour}}
	})
}

// TestOpenAPIRoutes tries every method on every path that the description or the source code mentions. The daemon
// answers an unknown parameter with the list of those that the route accepts, and does nothing else.
func TestOpenAPIRoutes(t *testing.T) {
	spec := readOpenAPI(t)
	paths := make(map[string]bool)
	for name := range spec.at("paths") {
		paths[name] = true
	}
	delete(paths, proxyRoute)
	literal := regexp.MustCompile(`^"(?:[A-Z]+ )?(/[a-z][\w./{}-]*[\w}])"$`)
	inspectSources(t, func(node ast.Node) {
		if lit, ok := node.(*ast.BasicLit); ok && literal.MatchString(lit.Value) {
			paths[literal.FindStringSubmatch(lit.Value)[1]] = true
		}
	}, ".", "../api")

	synctest.Test(t, func(t *testing.T) {
		d := startWithLimiter(t)
		d.want("PUT /v1/info?key=k", "v", http.StatusOK, "")
		for name := range paths {
			for _, method := range allMethods {
				if method == http.MethodHead { // net/http serves it like GET
					continue
				}
				resp, err := d.send(t.Context(), method+" "+name+"?_unknown&key=k", "")
				if err != nil {
					t.Fatal(err)
				}
				var f api.Failure
				json.NewDecoder(resp.Body).Decode(&f) // only the routes under /v1/ respond with a Failure
				resp.Body.Close()

				operation := spec.at("paths", name, strings.ToLower(method))
				exists := resp.StatusCode != http.StatusMethodNotAllowed && resp.StatusCode != http.StatusNotFound
				if exists != (operation != nil) {
					t.Errorf("%s %s: served is %t, described is %t", method, name, exists, operation != nil)
				} else if exists && strings.HasPrefix(name, "/v1/") {
					compareParameters(t, spec, operation, f.Error)
				}
			}
		}
	})
}

// compareParameters compares the parameters of an operation with those in the refusal of an unknown one.
func compareParameters(t *testing.T, spec, operation object, refusal string) {
	t.Helper()
	var described []string
	for _, item := range operation.list("parameters") {
		p := spec.resolve(item.(map[string]any))
		name := fmt.Sprint(p["name"])
		described = append(described, name)
		if (p.at("schema")["type"] == "boolean") != isBoolean(name) {
			t.Errorf("%s: the parameter %s has the type %v", operation["operationId"], name, p.at("schema")["type"])
		}
	}
	if len(described) == 0 {
		described = []string{"none"}
	}

	_, list, _ := strings.Cut(refusal, "this route accepts ")
	accepted := strings.Split(list, ", ")
	slices.Sort(accepted)
	slices.Sort(described)
	if !slices.Equal(accepted, described) {
		t.Errorf("%s accepts the parameters %q, but %q are described", operation["operationId"], accepted, described)
	}
}

func TestOpenAPIProxyRoute(t *testing.T) {
	spec := readOpenAPI(t)
	synctest.Test(t, func(t *testing.T) {
		d := startWithLimiter(t)
		ask := func(method, target string) (int, http.Header) {
			r, h := httptest.NewRequest(method, target, nil), make(http.Header)
			r.Header.Set("X-User", method)
			status, _ := d.limiters.DecideForProxy(h, r)
			h.Del("Content-Type")
			h.Del("X-Content-Type-Options")
			return status, h
		}

		target := strings.NewReplacer("{limiter}", "api", "{header}", "X-User").Replace(proxyRoute)
		for _, method := range allMethods {
			for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
				status, h := ask(method, target)
				response := spec.resolve(spec.at("paths", proxyRoute, strings.ToLower(method), "responses", strconv.Itoa(want)))
				var described []string
				for name := range response.at("headers") {
					described = append(described, http.CanonicalHeaderKey(name))
				}
				slices.Sort(described)
				if got := slices.Sorted(maps.Keys(h)); status != want || !slices.Equal(got, described) {
					t.Errorf("%s %s has status %d and the headers %q, want %d and %q", method, target, status, got, want, described)
				}
			}
		}

		for name := range spec.at("paths") {
			if status, _ := ask(http.MethodGet, name); name != proxyRoute && status != http.StatusNotFound {
				t.Errorf("the listener for proxies answers %s with status %d", name, status)
			}
		}
		d.want("GET "+target, "", http.StatusNotFound, "not a route")
	})
}

// TestOpenAPISchemas compares each struct of package api that has JSON fields with the schema of the same name.
func TestOpenAPISchemas(t *testing.T) {
	structs := make(map[string]*ast.StructType)
	inspectSources(t, func(node ast.Node) {
		if spec, ok := node.(*ast.TypeSpec); ok {
			if s, ok := spec.Type.(*ast.StructType); ok && slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool { return f.Tag != nil }) {
				structs[spec.Name.Name] = s
			}
		}
	}, "../api")

	encoded := make(map[string]bool)
	for name := range structs {
		for _, field := range jsonFields(structs, name) {
			encoded[name+"."+field] = true
		}
	}
	schemas := readOpenAPI(t).at("components", "schemas")
	for name := range schemas {
		for field := range schemas.at(name, "properties") {
			isRequired := slices.Contains(schemas.at(name).list("required"), any(field))
			described := name + "." + describeField(field, schemaType(schemas.at(name, "properties", field)), isRequired)
			if !encoded[described] {
				t.Errorf("package api lacks %s", described)
			}
			delete(encoded, described)
		}
	}
	for field := range encoded {
		t.Errorf("openapi.yaml lacks %s", field)
	}
}

func describeField(name, kind string, isRequired bool) string {
	return fmt.Sprintf("%s (%s, required: %t)", name, kind, isRequired)
}

// jsonFields describes the JSON fields of the named struct, including those of embedded structs.
func jsonFields(structs map[string]*ast.StructType, name string) (fields []string) {
	for _, f := range structs[name].Fields.List {
		kind := types.ExprString(f.Type)
		if f.Tag == nil {
			fields = append(fields, jsonFields(structs, kind)...)
			continue
		}
		name, options, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
		if strings.Contains(options, "string") {
			kind = "string"
		}
		fields = append(fields, describeField(name, jsonTypes.Replace(kind), !strings.Contains(options, "omit")))
	}
	return fields
}

// jsonTypes converts a Go type to the notation of schemaType.
var jsonTypes = strings.NewReplacer("*", "", "[]byte", "string", "time.Time", "string", "json.RawMessage", "string",
	"bool", "boolean", "float64", "number", "uint64", "integer", "int64", "integer", "int", "integer")

// schemaType returns the type of a schema, with arrays and maps in Go's notation.
func schemaType(schema object) string {
	switch {
	case schema["$ref"] != nil:
		return path.Base(schema["$ref"].(string))
	case schema["items"] != nil:
		return "[]" + schemaType(schema.at("items"))
	case schema["additionalProperties"] != nil:
		return "map[string]" + schemaType(schema.at("additionalProperties"))
	case schema.list("type") != nil: // the second type is null
		return fmt.Sprint(schema.list("type")[0])
	}
	return fmt.Sprint(schema["type"])
}
