package httpapi

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/workflow"
)

// Document returns the OpenAPI document that /api/v1/openapi.json serves. It is generated from the routes and the
// .proto files, so it cannot go stale.
var Document = sync.OnceValue(func() []byte {
	d := docGenerator{comments: readComments(), schemas: object{}}
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	if err := encoder.Encode(d.document()); err != nil {
		panic("httpapi: " + err.Error()) // Maps and strings always encode.
	}
	return text.Bytes()
})

type object = map[string]any

type docGenerator struct {
	comments map[string]string // by message, and by message.field
	schemas  object
}

func (d *docGenerator) document() object {
	paths := object{}
	for _, r := range routes {
		path := Prefix + r.path
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path].(object)[strings.ToLower(r.httpMethod)] = d.operation(r.resolve())
	}
	inPath := func(name, description string) object {
		return object{"name": name, "in": "path", "required": true, "schema": object{"type": "string"}, "description": description}
	}
	const fileNameDoc = "File name. The extension determines the format, as in clicks.csv."
	upload := func(id, summary, description string, message proto.Message, parameters ...any) object {
		schema := d.schemaRef(message.ProtoReflect().Descriptor())
		return object{"put": object{
			"operationId": id, "summary": summary, "parameters": parameters,
			"requestBody": object{"required": true, "content": object{"application/octet-stream": object{}}},
			"responses":   object{"200": object{"description": description, "content": object{"application/json": object{"schema": schema}}}},
		}}
	}
	paths[Prefix+"/files/{name}"] = upload("storeFile",
		"Uploads an input file. Add the response to the files of a submission, and use its path as the value of the input.",
		"The stored file.", &weirv1.InputFile{}, inPath("name", fileNameDoc))
	paths[Prefix+"/data/{name}/{file}"] = upload("addData", "Uploads a file as a new version of a dataset.",
		"The new version, or the latest version if its content is identical.",
		&weirv1.AddVersionResponse{}, inPath("name", "Dataset name."), inPath("file", fileNameDoc))
	paths[Prefix+"/data/{name}/{file}"].(object)["post"] = upload("appendData",
		"Appends a file to a dataset. The new version also has the files of the latest one, except a file with the same name.",
		"The new version, or the latest version if its content is identical.",
		&weirv1.AddVersionResponse{}, inPath("name", "Dataset name."), inPath("file", fileNameDoc))["put"]
	paths[Prefix+"/runs/{run}/files/{output}"] = object{"get": object{
		"operationId": "readFile", "summary": "Downloads a step output or a logged artifact. A directory is returned as a tar archive.",
		"parameters": []any{inPath("run", "Run id or number."), inPath("output", "Step and output, such as predict.table, or the path of a logged artifact.")},
		"responses":  object{"200": object{"description": "The content.", "content": object{"application/octet-stream": object{}}}},
	}}
	paths[Prefix+"/workflow.schema.json"] = object{"get": object{
		"operationId": "workflowSchema", "summary": "Returns the JSON Schema of workflow files, for editors.", "parameters": []any{},
		"responses": object{"200": object{"description": "The schema.", "content": object{"application/json": object{"schema": object{"type": "object"}}}}},
	}}
	describeEndpoints(paths, inPath("model", "A deployment, a model, or a version such as digits@3."))
	for _, operations := range paths {
		for _, operation := range operations.(object) {
			operation.(object)["responses"].(object)["default"] = object{
				"description": "An error: 4xx if the request is invalid or not permitted, 5xx if the cluster cannot serve it.",
				"content":     object{"application/json": object{"schema": object{"$ref": "#/components/schemas/Error"}}},
			}
		}
	}
	d.schemas["Error"] = object{
		"type": "object", "required": []string{"error", "code"},
		"properties": object{"error": object{"type": "string", "description": "Human-readable error message."}, "code": object{"type": "string", "description": "Machine-readable error code, such as not_found."}},
	}
	return object{
		"openapi": "3.1.0",
		"info": object{
			"title": "Weir", "version": "v1",
			"description": "Every coordinator serves this API on its API port. Requests may omit empty lists and zero values.",
		},
		"paths":      paths,
		"security":   []any{object{"token": []any{}}},
		"components": object{"schemas": d.schemas, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer", "description": "An API token or the cluster secret."}}},
	}
}

func (d *docGenerator) operation(c call) object {
	in := c.method.Input()
	inPath := make(map[string]bool)
	parameters := []any{}
	for _, name := range c.pathParams() {
		inPath[name] = true
		parameters = append(parameters, object{
			"name": name, "in": "path", "required": true, "schema": object{"type": "string"}, "description": d.comments[string(in.Name())+"."+name],
		})
	}
	operation := object{"operationId": strings.ToLower(c.rpc[:1]) + c.rpc[1:] + strings.ToUpper(strings.Join(c.pathParams(), "")), "summary": c.doc}
	required, needsBody := requiredFields[c.rpc]
	if c.hasBody() {
		schema := d.schemaRef(in)
		if len(required) > 0 {
			schema["required"] = required
		}
		body := object{"required": needsBody, "content": object{"application/json": object{"schema": schema}}}
		if condition, ok := conditionalFields[c.rpc]; ok {
			body["description"] = condition
		}
		operation["requestBody"] = body
	} else {
		for i := range in.Fields().Len() {
			field := in.Fields().Get(i)
			fitsQuery := !field.IsMap() && (field.Kind() != protoreflect.MessageKind || isTime(field.Message()))
			if name := string(field.Name()); !inPath[name] && fitsQuery {
				parameters = append(parameters, object{
					"name": name, "in": "query", "required": slices.Contains(required, name),
					"schema": d.field(field), "description": d.comments[string(in.Name())+"."+name],
				})
			}
		}
	}
	operation["parameters"] = parameters
	content := object{"application/json": object{"schema": d.schemaRef(c.method.Output())}}
	success := "Success."
	if c.method.IsStreamingServer() {
		success = "A stream of JSON objects, one per line, or server-sent events if the request accepts text/event-stream. " +
			"The last event is named end or error."
		content = object{
			"application/x-ndjson": object{"schema": d.schemaRef(c.method.Output())}, "text/event-stream": object{"schema": object{"type": "string"}},
		}
	}
	operation["responses"] = object{"200": object{"description": success, "content": content}}
	return operation
}

func isTime(m protoreflect.MessageDescriptor) bool {
	return m.ParentFile().Package() == "google.protobuf"
}

// schemaRef returns a reference to the schema of a message, adding it to d.schemas if needed.
func (d *docGenerator) schemaRef(m protoreflect.MessageDescriptor) object {
	if m.FullName() == "google.protobuf.Duration" {
		return object{"type": "string", "examples": []string{"30s"}}
	}
	if isTime(m) {
		return object{"type": "string", "format": "date-time"}
	}
	name := string(m.Name())
	if d.schemas[name] == nil {
		properties := object{}
		schema := object{"type": "object", "properties": properties}
		if comment := d.comments[name]; comment != "" {
			schema["description"] = comment
		}
		d.schemas[name] = schema
		for i := range m.Fields().Len() {
			field := m.Fields().Get(i)
			if !apijson.IsReadable(field) {
				continue // never in responses either
			}
			schema := d.field(field)
			if comment := d.comments[name+"."+string(field.Name())]; comment != "" {
				schema["description"] = comment
			}
			properties[string(field.Name())] = schema
		}
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (d *docGenerator) field(field protoreflect.FieldDescriptor) object {
	switch {
	case field.IsMap():
		return object{"type": "object", "additionalProperties": d.elementSchema(field.MapValue(), apijson.HoldsJSON(field))}
	case field.IsList():
		return object{"type": "array", "items": d.elementSchema(field, apijson.HoldsJSON(field))}
	}
	return d.elementSchema(field, apijson.HoldsJSON(field))
}

func (d *docGenerator) elementSchema(field protoreflect.FieldDescriptor, holdsJSON bool) object {
	switch kind := field.Kind(); kind {
	case protoreflect.MessageKind:
		return d.schemaRef(field.Message())
	case protoreflect.EnumKind:
		var words []string
		for i := range field.Enum().Values().Len() {
			words = append(words, apijson.Enum(field.Enum(), field.Enum().Values().Get(i).Number()))
		}
		return object{"type": "string", "enum": words}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.BytesKind:
		return object{"type": "string", "contentEncoding": "base64"}
	case protoreflect.StringKind:
		if holdsJSON {
			return object{}
		}
		return object{"type": "string"}
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return object{"type": []string{"number", "string"}, "description": "NaN, Infinity and -Infinity are strings."}
	case protoreflect.Int32Kind, protoreflect.Int64Kind:
		return object{"type": "integer"}
	default:
		return object{"type": "integer", "minimum": 0}
	}
}

// These match the declarations of a .proto file as buf formats them.
var (
	messageLine = regexp.MustCompile(`^message (\w+) \{`)
	fieldLine   = regexp.MustCompile(`^(?:repeated |optional )?(?:map<.*>|[\w.]+) (\w+) = \d+;`)
)

// readComments returns the doc comments of the messages and fields in the .proto files.
func readComments() map[string]string {
	comments := make(map[string]string)
	files, err := fs.Glob(weirv1.Source, "*.proto")
	if err != nil {
		panic("httpapi: " + err.Error())
	}
	for _, file := range files {
		content, err := fs.ReadFile(weirv1.Source, file)
		if err != nil {
			panic("httpapi: " + err.Error())
		}
		var pendingLines []string
		currentMessage := ""
		for line := range strings.Lines(string(content)) {
			line = strings.TrimSpace(line)
			if text, ok := strings.CutPrefix(line, "//"); ok {
				pendingLines = append(pendingLines, strings.TrimSpace(text))
				continue
			}
			if found := messageLine.FindStringSubmatch(line); found != nil {
				currentMessage = found[1]
				comments[currentMessage] = strings.Join(pendingLines, " ")
			} else if found := fieldLine.FindStringSubmatch(line); found != nil {
				comments[currentMessage+"."+found[1]] = strings.Join(pendingLines, " ")
			}
			pendingLines = nil
		}
	}
	return comments
}

var schema = sync.OnceValues(workflow.Schema)

// sendSchema sends the JSON Schema of workflow files, which editors use for completion.
func sendSchema(w http.ResponseWriter) {
	text, err := schema()
	if err != nil {
		WriteError(w, http.StatusInternalServerError, "internal", err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(text) // fails only if the client disconnected
}
