package apidoc

import (
	"bytes"
	_ "embed" // for page.html
	"html/template"
	"strings"
	"sync"
)

//go:embed page.html
var pageSource string

var page = sync.OnceValue(func() *template.Template { return template.Must(template.New("page").Parse(pageSource)) })

// maxListedFields bounds the fields of a record that the page lists. The OpenAPI document has all of them.
const maxListedFields = 1000

// pageView is the data of page.html.
type pageView struct {
	*Endpoint
	Inputs, Results         []field
	Classes                 []string
	MoreInputs, MoreClasses int
	// Record is an example as an argument of curl.
	Record string
}

// Page returns an HTML page for application developers. It has no scripts and loads nothing.
func (e *Endpoint) Page() ([]byte, error) {
	inputs, classes := e.inputs(), e.Signature.Classes
	view := pageView{
		Endpoint: e, Inputs: inputs[:min(len(inputs), maxListedFields)], Results: e.results(),
		Classes: classes[:min(len(classes), maxListedClasses)], Record: "@record.json",
	}
	view.MoreInputs = len(inputs) - len(view.Inputs)
	view.MoreClasses = len(classes) - len(view.Classes)
	if record := exampleRecord(inputs); record != "" && view.MoreInputs == 0 {
		view.Record = "'" + strings.ReplaceAll(record, "'", `'\''`) + "'"
	}
	var content bytes.Buffer
	err := page().Execute(&content, view)
	return content.Bytes(), err
}
