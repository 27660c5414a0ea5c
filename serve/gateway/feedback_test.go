package gateway_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/feedback"
)

// An A/B test end to end over HTTP: predictions, feedback, upload and verdict.
func TestFeedbackBecomesAVerdict(t *testing.T) {
	c := start(t)
	c.process(echo)
	rollout := &weirv1.Trial{Id: "t1", Version: servedVersion("flats", 2), Share: 5000, Secret: []byte("secret"), Ready: true, Plan: `{"test":{"metric":"sold","window":"1h"}}`}
	c.deploy("flats", 1, 1).Trial = rollout
	c.publish()
	start := time.Now()
	c.await("/v2/models/flats/versions/1/infer", "flats infer 1 ")
	const users = 40
	for i := range users {
		for _, version := range []string{"", "versions/1/"} { // Requests that specify a version are not part of the test.
			request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+c.address+"/v2/models/flats/"+version+"infer", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set("Weir-Key", fmt.Sprint("user-", i))
			response, err := c.client.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			if err := response.Body.Close(); err != nil {
				t.Fatal(err)
			}
			token := response.Header.Get("Weir-Prediction")
			if (token != "") != (version == "") {
				t.Fatalf("user %d requested %q and got token %q", i, version, token)
			}
			if token == "" || i%2 == 0 {
				continue
			}
			if code, _, body := c.send(http.MethodPost, "/v2/models/flats/feedback", fmt.Sprintf(`{"prediction":%q,"values":{"sold":true}}`, token)); code != 200 || body != `{"kept":1}` {
				t.Fatalf("feedback: %d %s", code, body)
			}
		}
	}
	c.stop()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	if err := feedback.Upload(t.Context(), filepath.Join(c.dir, feedback.DirName), store, "node"); err != nil {
		t.Fatal(err)
	}
	v, err := feedback.NewBoard(store).Verdict(t.Context(), rollout, start, time.Now().Add(2*time.Hour))
	a, b := v.Sums.Control, v.Sums.Treatment
	if err != nil || a.Keys+b.Keys != users || a.Replied+b.Replied != users/2 || a.Keys == 0 || b.Keys == 0 {
		t.Errorf("%+v, %v", v, err)
	}
}
