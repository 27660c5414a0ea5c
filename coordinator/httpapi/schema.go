package httpapi

import (
	"net/http"
	"sync"

	"github.com/weir-ml/weir/workflow"
)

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
