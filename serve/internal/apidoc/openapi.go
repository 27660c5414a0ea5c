package apidoc

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/inference/protocol"
)

type object = map[string]any

// maxListedClasses bounds the classes that the document and the page list.
const maxListedClasses = 100

// OpenAPI returns the document, ready to be marshaled. Its server URL is relative, so it is valid at any gateway, behind
// a proxy, for a pinned version and at the coordinators.
func (e *Endpoint) OpenAPI() map[string]any {
	inputs := e.inputs()
	request := object{"schema": object{"anyOf": []any{ref("Record"), list(ref("Record")), ref("Batch")}}}
	if record := exampleRecord(inputs); record != "" {
		request["example"] = json.RawMessage(record)
	}
	return object{
		"openapi": "3.1.0",
		"info": object{
			"title": e.Name, "version": strconv.FormatUint(e.Version, 10),
			"description": "Predictions for plain JSON records. The base URL is the URL of this document without /openapi.json.",
		},
		"servers": []any{object{"url": "."}},
		"paths": object{
			"/" + protocol.PathPredict: operation("predict", "Returns a result for each record.", request, "Predictions",
				header("Weir-Key", "Routing key, such as a user id. During a rollout, requests with the same key go to the same version."),
				header("traceparent", "The calling span, as in W3C Trace Context.")),
			"/" + protocol.PathFeedback: operation("feedback", "Reports the outcomes of earlier predictions.",
				object{"schema": object{"anyOf": []any{ref("Feedback"), list(ref("Feedback"))}}}, "FeedbackReceipt"),
		},
		"security": []any{object{"token": []any{}}, object{}},
		"components": object{
			"schemas":         e.schemas(inputs),
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer", "description": "A token of the model's team."}},
		},
	}
}

func operation(id, summary string, request object, response string, headers ...any) object {
	respond := func(description, schema string) object {
		return object{
			"description": description, "content": object{"application/json": object{"schema": ref(schema)}},
			"headers": object{"X-Request-Id": object{"description": "The id of the request.", "schema": object{"type": "string"}}},
		}
	}
	return object{"post": object{
		"operationId": id, "summary": summary,
		"parameters":  append(headers, header("X-Request-Id", "Identifies the request in logs and traces. It is generated if it is absent.")),
		"requestBody": object{"required": true, "content": object{"application/json": request}},
		"responses": object{
			"200":     respond("Success.", response),
			"400":     respond("The request is invalid.", "Error"),
			"429":     respond("The model is overloaded. Retry after Retry-After seconds.", "Error"),
			"503":     respond("No replica is available. Retry after Retry-After seconds.", "Error"),
			"default": respond("Any other error.", "Error"),
		},
	}}
}

func (e *Endpoint) schemas(inputs []field) object {
	record, result := object{}, object{}
	var required, outputs []string
	for _, f := range inputs {
		record[f.Name] = f.schema()
		if f.Name != e.Catalog {
			required = append(required, f.Name)
		}
	}
	for _, f := range e.results() {
		schema := f.schema()
		classes := e.Signature.Classes
		if f.Example != "" {
			schema["examples"] = classes[:min(len(classes), maxListedClasses)]
		}
		result[f.Name], outputs = schema, append(outputs, f.Name)
	}
	parameters := object{
		"top":     object{"type": "integer", "minimum": 1, "maximum": protocol.MaxTop, "description": "Return this many of the best items instead of results."},
		"by":      scalar("string", "With top: the field that names the items."),
		"score":   scalar("string", "With top: the class or label to rank by."),
		"exclude": object{"type": "array", "items": object{}, "description": "With top: the names to omit, or a list of them for each record."},
	}
	label := object{"type": []string{"string", "number", "boolean", "null"}, "description": "The true class or number."}
	schemas := object{
		"Record":        structure("The inputs of one prediction. Other fields are ignored.", record, required...),
		"PartialRecord": structure("A record whose other fields are in the context.", record),
		"Parameters":    structure("Options of a request.", parameters),
		"Batch": structure("Records with options. The fields of the context apply to all records.", object{
			"records":    list(ref("PartialRecord")),
			"context":    ref("PartialRecord"),
			"parameters": ref("Parameters"),
			"id":         scalar("string", "A unique id, such as an order number, to which feedback can refer."),
		}, "records"),
		"Result": structure("The prediction for one record.", result, outputs...),
		"Item": structure("One of the best items.", object{
			protocol.NameOutput: scalar("string", "The name of the item."), protocol.ScoreOutput: scalar("number", "Higher is better."),
			protocol.RecordOutput: scalar("integer", "The position of its record in the request, from 0."),
		}, protocol.NameOutput, protocol.ScoreOutput, protocol.RecordOutput),
		"Predictions": structure("It has results, in the order of the records, or items if the request has the parameter top.", object{
			"model":              scalar("string", "The name in the URL."),
			"version":            scalar("integer", "The model version that served the request."),
			"digest":             scalar("string", "The digest of its parameters."),
			"checkpoint":         scalar("string", "The checkpoint, if the deployment follows a training job."),
			"request_id":         scalar("string", "The same as the header X-Request-Id."),
			"id":                 scalar("string", "The id in the request, if any."),
			"prediction_id":      scalar("string", "During a canary or an A/B test: identifies the prediction in feedback."),
			"unknown_categories": list(scalar("string", "A field with a value that the model did not see in training.")),
			"unused_parameters":  list(scalar("string", "A parameter of the request that the model does not use.")),
			"results":            list(ref("Result")),
			"items":              list(ref("Item")),
		}, "model", "version"),
		"Feedback": structure("The outcome of a prediction. It needs an id or a prediction_id.", object{
			"id":            scalar("string", "The id of the request."),
			"prediction_id": scalar("string", "The prediction_id of the response."),
			"record":        scalar("integer", "With id: the position of the record in the request, from 0."),
			"label":         label,
			"labels":        list(label),
			"value":         scalar("number", "The outcome that an A/B test compares."),
			"values":        numbers("Named outcomes."),
			"time":          object{"type": "string", "format": "date-time", "description": "When the outcome occurred. The default is now."},
		}),
		"FeedbackReceipt": structure("The feedback is stored.", object{
			"kept":  scalar("integer", "The number of stored items."),
			"ended": scalar("integer", "The number of items whose rollout has finished."),
			"note":  scalar("string", "A warning."),
		}, "kept"),
		"Error": structure("An error.", object{"error": scalar("string", "The message. It numbers records from 1.")}, "error"),
	}
	if e.Explains {
		parameters["explain"] = scalar("boolean", "Add an explanation to each result.")
		result["explanation"] = list(ref("Explanation"))
		schemas["Explanation"] = structure("SHAP values. The bias and the contributions add up to a raw score of the model.", object{
			"class":                      scalar("string", "The class of the score. A regression model has none."),
			protocol.BiasOutput:          scalar("number", "The mean score in the training data."),
			protocol.ContributionsOutput: numbers("The contribution of each field."),
		}, protocol.BiasOutput, protocol.ContributionsOutput)
	}
	return schemas
}

// schema returns the field's JSON Schema.
func (f field) schema() object {
	if f.ByClass {
		return numbers(f.Description)
	}
	schema := typed(f.Types)
	for _, n := range slices.Backward(f.Shape) {
		schema = list(schema)
		if n >= 0 {
			schema["minItems"], schema["maxItems"] = n, n
		}
	}
	if f.Description != "" {
		schema["description"] = f.Description
	}
	if f.Example != "" {
		schema["examples"] = []any{json.RawMessage(f.Example)}
	}
	return schema
}

// typed returns the schema of a value that has one of the types.
func typed(types protocol.JSONTypes) object {
	names := types.Names()
	schema := object{"type": names}
	if len(names) == 1 {
		schema["type"] = names[0]
	}
	if types == protocol.JSONAny {
		schema["items"] = object{}
	} else if types&protocol.JSONArray != 0 {
		schema["items"] = typed(protocol.ListItemTypes)
	}
	return schema
}

func ref(name string) object { return object{"$ref": "#/components/schemas/" + name} }

func list(items object) object { return object{"type": "array", "items": items} }

func scalar(kind, description string) object { return object{"type": kind, "description": description} }

func numbers(description string) object {
	return object{"type": "object", "additionalProperties": object{"type": "number"}, "description": description}
}

func structure(description string, properties object, required ...string) object {
	schema := object{"type": "object", "description": description, "properties": properties}
	if len(required) > 0 {
		schema["required"] = required
	}
	return schema
}

func header(name, description string) object {
	return object{"name": name, "in": "header", "description": description, "schema": object{"type": "string"}}
}
