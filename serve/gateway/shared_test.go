package gateway_test

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/route"
)

func TestSharedModelIsServedDespiteOwnersDeployment(t *testing.T) {
	c := start(t)
	c.process(echo)
	deployment := c.deploy("first", 2, 1)
	deployment.Team, deployment.Pool = "vision", route.DedicatedPool("first")
	c.routes.Models = []*weirv1.ServedModel{{
		Name: "first", Teams: []string{"vision", "speech"}, Versions: []*weirv1.ServedVersion{servedVersion("first", 1), servedVersion("first", 2)},
	}}
	c.routes.Doors = &weirv1.Doors{Closed: true}
	for _, team := range []string{"speech", "text"} {
		hash := sha256.Sum256([]byte(team))
		c.routes.Doors.Visitors = append(c.routes.Doors.Visitors, &weirv1.Visitor{Id: team, Hash: hash[:], Teams: []string{team}})
	}
	c.publish()
	c.await("/v2/models/none/infer", `{"error":"a token is required; send it as 'Authorization: Bearer TOKEN' (create one with 'weir token create')"}`)
	for _, q := range []struct {
		team, method, path string
		code               int
	}{
		{"speech", "POST", "first/versions/1/infer", 200},
		{"speech", "POST", "first/versions/latest/infer", 200},
		{"speech", "POST", "first/infer", 404},
		{"speech", "GET", "first/versions/2/stats", 403},
		{"text", "POST", "first/versions/1/infer", 404},
	} {
		request, err := http.NewRequestWithContext(t.Context(), q.method, "http://"+c.address+"/v2/models/"+q.path, strings.NewReader(""))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer x."+q.team+"."+q.team)
		response, err := c.client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != q.code {
			t.Errorf("team %s, %s: status %d, want %d", q.team, q.path, response.StatusCode, q.code)
		}
	}
}
