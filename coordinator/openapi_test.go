package coordinator_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/test/memnet"
)

type openAPIOperation struct {
	OperationID string
	Parameters  []struct {
		In       string
		Required bool
	}
	RequestBody struct {
		Description string
		Required    bool
		Content     map[string]any
	}
	Responses map[string]any
}

func (o openAPIOperation) needsInput() bool {
	for _, parameter := range o.Parameters {
		if parameter.In == "query" && parameter.Required {
			return true
		}
	}
	return o.RequestBody.Required
}

// TestOpenAPIMatchesHandlers sends every operation a request with nothing but its path. The request must not succeed if
// the document marks a parameter or the body as required, and must not be invalid otherwise.
func TestOpenAPIMatchesHandlers(t *testing.T) {
	var document struct {
		Paths map[string]map[string]openAPIOperation
	}
	if err := json.Unmarshal(httpapi.Document(), &document); err != nil {
		t.Fatal(err)
	}
	paramReplacer := strings.NewReplacer("{run}", "1", "{id}", "1", "{version}", "1", "{kind}", "model", "{file}", "a.csv",
		"/deployments/{name}/{action}", "/deployments/a/promote", "{action}", "pause", "{output}", "greet.a", "{", "", "}", "")
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, "", coordinator.NewMemoryStorage())
			defer func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			}()
		}
		address := "http://" + leader(t, network) + ":1"
		transport := &http.Transport{DialContext: tlsDialer(network)}
		defer transport.CloseIdleConnections()
		send := func(method, path, body string) (code int, failure string) {
			request, err := http.NewRequestWithContext(t.Context(), method, address+path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set("Authorization", "Bearer secret")
			response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(request)
			if err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			defer response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return http.StatusOK, "" // Streams do not end.
			}
			content, _ := io.ReadAll(response.Body) // Only for the test's messages.
			return response.StatusCode, strings.TrimSpace(string(content))
		}
		spec, _ := json.Marshal(helloSpec)
		if code, failure := send("POST", httpapi.Prefix+"/runs", `{"spec": `+string(spec)+`}`); code != http.StatusOK {
			t.Fatal(failure)
		}
		for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
			for _, method := range slices.Sorted(maps.Keys(document.Paths[path])) {
				operation := document.Paths[path][method]
				if operation.Responses["default"] == nil {
					t.Errorf("%s %s describes no errors", method, path)
				}
				_, isUpload := operation.RequestBody.Content["application/octet-stream"]
				conditional := !operation.RequestBody.Required && operation.RequestBody.Description != ""
				if isUpload || conditional {
					continue
				}
				code, failure := send(strings.ToUpper(method), paramReplacer.Replace(path), "")
				if (operation.needsInput() && code == http.StatusOK) || (!operation.needsInput() && code == http.StatusBadRequest) {
					t.Errorf("%s %s: the document requires input: %v, but an empty request returns %d %s; update httpapi/required.go",
						method, path, operation.needsInput(), code, failure)
				}
			}
		}
	})
}
