package python_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// clientScript sends predictions and feedback in each input format. The server rejects its last request.
const clientScript = `
import sys
import weir

class Frame:  # a stand-in for a pandas data frame
    columns = ["rooms", "city"]
    def __getitem__(self, name):
        return {"rooms": [3, float("nan")], "city": ["Rome", None]}[name]

class Scalar:  # a stand-in for a NumPy scalar
    def tolist(self):
        return True

with weir.Client(sys.argv[1]) as client:
    answer = client.predict("flats@2", Frame(), key="user-1")
    print(answer["probabilities"], answer.probability("yes"), answer.version, answer.digest, answer.unknown_categories)
    client.feedback(answer, sold=Scalar())
    print(client.predict("flats", [{"rooms": 3, "at": [0.5, 1]}, {"rooms": 4, "at": [1, 2]}])["label"])
    client.predict("flats", {"city": "Rome", "rooms": Scalar(), "tags": ["old", "quiet"]})
    client.predict("flats", {"city": ["Rome", "Oslo"], "rooms": 3})
    for records, options in [({"city": ["Rome"], "rooms": 3, "tags": ["old"]}, {}), ({"rooms": 3}, {"exclude": ["a"]})]:
        try:
            client.predict("flats", records, **options)
            print("accepted", records)
        except ValueError:
            pass
    try:
        client.predict("flats", {"rooms": []})
    except weir.Refused as refused:
        print(refused.code, refused)
`

// The client retries after a broken connection and after status 429.
func TestClientEncodesRequestsAndRetries(t *testing.T) {
	interpreter := python.System(t)
	var requests []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		requests = append(requests, fmt.Sprintf("%s %s%s", r.URL.Path, r.Header.Get("Weir-Key"), body))
		switch len(requests) {
		case 2:
			panic(http.ErrAbortHandler) // simulates a gateway crash
		case 3:
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = io.WriteString(w, `{"error": "later"}`)
		case 4:
			w.Header().Set("Weir-Prediction", "EXq")
			_, _ = io.WriteString(w, `{"model_name": "flats", "model_version": "2", "parameters": {"digest": "d2", "unknown_categories": "city"}, "outputs": [{"name": "probabilities", "shape": [2, 2], "data": [0.5, 0.5, 0.25, 0.75]}]}`)
		case 5:
			_, _ = io.WriteString(w, `{"outputs": [{"name": "label"}, {"name": "probabilities", "parameters": {"classes": ["no", "yes"]}}]}`)
		case 6:
			_, _ = io.WriteString(w, `{}`)
		case 1, 7:
			_, _ = io.WriteString(w, `{"inputs": [{"name": "city", "parameters": {"kind": "category"}}, {"name": "tags", "parameters": {"kind": "list"}}]}`)
		case 8, 9, 10:
			_, _ = io.WriteString(w, `{"model_name": "flats", "model_version": "1", "outputs": [{"name": "label", "shape": [2], "data": ["no", "yes"]}]}`)
		default:
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"error": "no records"}`)
		}
	}))
	defer server.Close()
	command := exec.CommandContext(t.Context(), interpreter, "-c", clientScript, server.URL)
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	if want := "[[0.5, 0.5], [0.25, 0.75]] [0.5, 0.75] 2 d2 city\n['no', 'yes']\n400 no records\n"; err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
	const first = `/v2/models/flats/versions/2/infer user-1{"inputs": [{"name": "rooms", "shape": [2], "datatype": "FP64", "data": [3, null]}, {"name": "city", "shape": [2], "datatype": "BYTES", "data": ["Rome", null]}]}`
	want := []string{
		"/v2/models/flats/versions/2 ",
		first, first, first, "/v2/models/flats/versions/sha256-d2 ", `/v2/models/flats/feedback [{"prediction": "EXq", "values": {"sold": true}}]`,
		"/v2/models/flats ",
		`/v2/models/flats/infer {"inputs": [{"name": "rooms", "shape": [2], "datatype": "FP64", "data": [3, 4]}, {"name": "at", "shape": [2, 2], "datatype": "FP64", "data": [[0.5, 1], [1, 2]]}]}`,
		`/v2/models/flats/infer {"inputs": [{"name": "city", "shape": [1], "datatype": "BYTES", "data": ["Rome"]}, {"name": "rooms", "shape": [1], "datatype": "FP64", "data": [true]}, {"name": "tags", "shape": [1], "datatype": "BYTES", "data": ["old|quiet"]}]}`,
		`/v2/models/flats/infer {"inputs": [{"name": "city", "shape": [2], "datatype": "BYTES", "data": ["Rome", "Oslo"]}, {"name": "rooms", "shape": [1], "datatype": "FP64", "data": [3]}]}`,
		`/v2/models/flats/infer {"inputs": [{"name": "rooms", "shape": [0], "datatype": "FP64", "data": []}]}`,
	}
	if strings.Join(requests, "\n") != strings.Join(want, "\n") {
		t.Errorf("got requests\n%s\nwant\n%s", strings.Join(requests, "\n"), strings.Join(want, "\n"))
	}
}

// threadsScript sends two concurrent requests through one client.
const threadsScript = `
import sys
import threading
import weir

client, predictions = weir.Client(sys.argv[1], timeout=60), {}

def predict(rooms):
    predictions[rooms] = client.predict("flats", {"rooms": rooms})["prediction"]

threads = [threading.Thread(target=predict, args=(rooms,)) for rooms in (1, 2)]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(sorted(predictions.items()))
`

func TestClientIsThreadSafe(t *testing.T) {
	interpreter := python.System(t)
	var arrived sync.WaitGroup
	arrived.Add(2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Inputs []struct{ Data []int } }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
			return
		}
		arrived.Done()
		arrived.Wait() // Respond only when both requests are in flight.
		_, _ = fmt.Fprintf(w, `{"model_name": "flats", "model_version": "1", "outputs": [{"name": "prediction", "shape": [1], "data": %v}]}`, request.Inputs[0].Data)
	}))
	defer server.Close()
	command := exec.CommandContext(t.Context(), interpreter, "-c", threadsScript, server.URL)
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	if want := "[(1, [1]), (2, [2])]\n"; err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
}
