package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// submissionRecorder keeps the submission of the last call.
type submissionRecorder struct {
	grpc.ClientConnInterface
	last *weirv1.SubmitRunRequest
}

func (r *submissionRecorder) Invoke(_ context.Context, _ string, request, _ any, _ ...grpc.CallOption) error {
	r.last, _ = request.(*weirv1.SubmitRunRequest)
	if schedule, ok := request.(*weirv1.PutScheduleRequest); ok {
		r.last = schedule.Run
	}
	return nil
}

func TestCommandsSubmittedOverHTTPGetWorkDirectories(t *testing.T) {
	for _, c := range []struct {
		path, body string
		want       bool
	}{
		{"/runs", `{"spec": "x"}`, true},
		{"/runs?spec=x", ``, true},
		{"/runs", `{"spec": "x", "own_folders": null}`, true},
		{"/runs", `{"spec": "x", "own_folders": true}`, true},
		{"/runs", `{"spec": "x", "own_folders": false}`, false},
		{"/runs?own_folders=false", `{"spec": "x"}`, false},
		{"/schedules", `{"run": {"spec": "x"}}`, true},
		{"/schedules", `{"run": {"spec": "x", "own_folders": false}}`, false},
		{"/schedules", `{}`, false},
	} {
		recorder, response := new(submissionRecorder), httptest.NewRecorder()
		request := httptest.NewRequest(http.MethodPost, "http://localhost"+Prefix+c.path, strings.NewReader(c.body))
		request.Header.Set(Authorization, "Bearer token")
		New(recorder, nil).ServeHTTP(response, request)
		if response.Code != http.StatusOK || recorder.last.GetOwnFolders() != c.want {
			t.Errorf("POST %s %s: %d %s, submitted %v; want own_folders %v", c.path, c.body, response.Code, response.Body, recorder.last, c.want)
		}
	}
}
