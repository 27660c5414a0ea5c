package httpapi

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

//go:generate go test -run TestReference . -rewrite

var rewrite = flag.Bool("rewrite", false, "regenerate docs/reference/http.md")

const (
	referencePath    = "../../docs/reference/http.md"
	referenceCommand = "go test ./coordinator/httpapi -run TestReference -rewrite"
)

// referenceIntro is the part of the page that the OpenAPI document does not describe.
//
//go:embed testdata/reference.md.in
var referenceIntro string

// resources are the sections of the page, in order. An endpoint belongs to the section that lists the first segment of
// its path.
var resources = []struct {
	title    string
	segments []string
}{
	{"Runs", []string{"runs", "overview", "filter", "curves", "compare", "approvals"}},
	{"Workflows", []string{"workflows", "workflow.schema.json"}},
	{"Schedules", []string{"schedules"}},
	{"Datasets and files", []string{"data", "files"}},
	{"Models, versions and aliases", []string{"models", "versions", "names"}},
	{"Deployments", []string{"deployments", "endpoints"}},
	{"Slurm jobs", []string{"jobs"}},
	{"Queue", []string{"queue"}},
	{"Nodes", []string{"nodes", "join-tokens"}},
	{"Cluster and storage", []string{"cluster", "events", "store", "backup", "alerts"}},
	{"Users, teams and tokens", []string{"me", "people", "teams", "tokens", "logins", "audit"}},
	{"Secrets", []string{"secrets"}},
	{"Notifications", []string{"destinations", "notifications"}},
}

type apiDocument struct {
	Paths      map[string]map[string]apiOperation
	Components struct{ Schemas map[string]apiSchema }
}

type apiOperation struct {
	Summary    string
	Parameters []struct {
		Name, In, Description string
		Required              bool
		Schema                apiSchema
	}
	RequestBody *apiBody
	Responses   map[string]apiBody
}

type apiBody struct {
	Description string
	Content     map[string]struct{ Schema apiSchema }
}

type apiSchema struct {
	Ref                         string `json:"$ref"`
	Type                        any    // A name, or a list of names.
	Format, ContentEncoding     string
	Description                 string
	Enum, Examples, Required    []string
	Items, AdditionalProperties *apiSchema
	Properties                  map[string]apiSchema
}

// floatNote is the default description of floating-point fields. The page states it once.
const floatNote = "NaN, Infinity and -Infinity are strings."

var escapeMarkdown = strings.NewReplacer("<", "&lt;", ">", "&gt;", "*", `\*`, "|", `\|`).Replace

// markdown returns the schema's type, with links to named schemas.
func (s apiSchema) markdown() string {
	switch {
	case s.Ref != "":
		name := path.Base(s.Ref)
		return fmt.Sprintf("[%s](#%s)", name, strings.ToLower(name))
	case s.Items != nil:
		return "array of " + s.Items.markdown()
	case s.AdditionalProperties != nil:
		return "map of " + s.AdditionalProperties.markdown()
	case len(s.Enum) > 0:
		values := slices.DeleteFunc(slices.Clone(s.Enum), func(v string) bool { return v == "" })
		return "`" + strings.Join(values, "`, `") + "`"
	case s.Format == "date-time":
		return "time"
	case len(s.Examples) > 0: // Only durations have examples.
		return "duration"
	}
	switch t := s.Type.(type) {
	case string:
		return cmp.Or(s.ContentEncoding, t)
	case []any:
		return fmt.Sprint(t[0])
	}
	return "any JSON"
}

// markdown describes a request or response body.
func (b apiBody) markdown() string {
	if stream, ok := b.Content["application/x-ndjson"]; ok {
		return "stream of " + stream.Schema.markdown()
	}
	body, ok := b.Content["application/json"]
	if !ok {
		return "raw bytes (`application/octet-stream`)"
	}
	if required := body.Schema.Required; len(required) > 0 {
		return body.Schema.markdown() + "; requires `" + strings.Join(required, "`, `") + "`"
	}
	return body.Schema.markdown()
}

func writeOperation(page *strings.Builder, method, endpoint string, o apiOperation) {
	fmt.Fprintf(page, "\n### `%s %s`\n\n%s\n\n", strings.ToUpper(method), endpoint, escapeMarkdown(o.Summary))
	if b := o.RequestBody; b != nil {
		fmt.Fprintln(page, strings.TrimSpace("* Request: "+b.markdown()+". "+escapeMarkdown(b.Description)))
	}
	fmt.Fprintf(page, "* Response: %s.\n", o.Responses["200"].markdown())
	if len(o.Parameters) > 0 {
		page.WriteString("\n| Parameter | In | Type | Description |\n| --- | --- | --- | --- |\n")
	}
	for _, p := range o.Parameters {
		if p.Required && p.In == "query" {
			p.Description = "Required. " + p.Description
		}
		fmt.Fprintf(page, "| `%s` | %s | %s | %s |\n", p.Name, p.In, p.Schema.markdown(), escapeMarkdown(p.Description))
	}
}

func writeSchema(page *strings.Builder, name string, s apiSchema) {
	fmt.Fprintf(page, "\n### %s\n\n", name)
	if s.Description != "" {
		fmt.Fprintf(page, "%s\n\n", escapeMarkdown(s.Description))
	}
	if len(s.Properties) == 0 {
		page.WriteString("No fields.\n")
		return
	}
	page.WriteString("| Field | Type | Description |\n| --- | --- | --- |\n")
	for _, field := range slices.Sorted(maps.Keys(s.Properties)) {
		p := s.Properties[field]
		description := escapeMarkdown(strings.TrimPrefix(p.Description, floatNote))
		fmt.Fprintf(page, "| `%s` | %s | %s |\n", field, p.markdown(), description)
	}
}

// renderReference returns the page, and the paths that belong to no section.
func renderReference(d apiDocument) (text string, unlisted []string) {
	var page strings.Builder
	fmt.Fprintf(&page, "<!-- Generated by %s. Do not edit. -->\n\n%s", referenceCommand, referenceIntro)
	paths := maps.Clone(d.Paths)
	for _, resource := range resources {
		fmt.Fprintf(&page, "\n## %s\n", resource.title)
		for _, segment := range resource.segments {
			for _, endpoint := range slices.Sorted(maps.Keys(paths)) {
				if !strings.HasPrefix(endpoint+"/", Prefix+"/"+segment+"/") {
					continue
				}
				for _, method := range slices.Sorted(maps.Keys(paths[endpoint])) {
					writeOperation(&page, method, endpoint, paths[endpoint][method])
				}
				delete(paths, endpoint)
			}
		}
	}
	page.WriteString("\n## Schemas\n")
	for _, name := range slices.Sorted(maps.Keys(d.Components.Schemas)) {
		writeSchema(&page, name, d.Components.Schemas[name])
	}
	return page.String(), slices.Sorted(maps.Keys(paths))
}

// TestReference checks that docs/reference/http.md matches the OpenAPI document.
func TestReference(t *testing.T) {
	var document apiDocument
	if err := json.Unmarshal(Document(), &document); err != nil {
		t.Fatal(err)
	}
	want, unlisted := renderReference(document)
	if len(unlisted) > 0 {
		t.Fatalf("%v belong to no section; add them to resources", unlisted)
	}
	if *rewrite {
		if err := os.WriteFile(referencePath, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(referencePath)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is stale; run '%s'", referencePath, referenceCommand)
	}
}
