package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// fakeRegistry is a cluster with fixed model versions and one deployment.
type fakeRegistry struct {
	weirv1.ControlClient
	versions []*weirv1.ModelVersion
}

func (r fakeRegistry) ListModels(context.Context, *weirv1.ListModelsRequest, ...grpc.CallOption) (*weirv1.ListModelsResponse, error) {
	return &weirv1.ListModelsResponse{Versions: r.versions}, nil
}

func (r fakeRegistry) ListDeployments(context.Context, *weirv1.ListDeploymentsRequest, ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	return &weirv1.ListDeploymentsResponse{Deployments: []*weirv1.Deployment{{Name: "live", Model: "flights", Version: 4}}}, nil
}

func (r fakeRegistry) ListNodes(context.Context, *weirv1.ListNodesRequest, ...grpc.CallOption) (*weirv1.ListNodesResponse, error) {
	return &weirv1.ListNodesResponse{Nodes: []*weirv1.Node{{Name: "a"}, {Name: "b", Connected: true, Gateway: "node:8000"}}}, nil
}

// A user who moves an alias to an older version must be warned that deployments still serve the newer one.
func TestAliasReportsStaleDeployments(t *testing.T) {
	for _, c := range []struct {
		model   string
		version uint64
		want    string
	}{
		{"flights", 3, "deployment live is still serving version 4; to update it, run 'weir deploy flights@champion --name live'\n"},
		{"flights", 4, ""},
		{"digits", 3, ""},
	} {
		var out strings.Builder
		if err := printStaleDeployments(t.Context(), fakeRegistry{}, &out, c.model, "champion", c.version); err != nil || out.String() != c.want {
			t.Errorf("%s@%d: %q, %v; want %q", c.model, c.version, out.String(), err, c.want)
		}
	}
}

func (r fakeRegistry) DescribeModel(_ context.Context, request *weirv1.DescribeModelRequest, _ ...grpc.CallOption) (*weirv1.DescribeModelResponse, error) {
	if request.Model != "live" {
		return nil, fmt.Errorf("unexpected model %s", request.Model)
	}
	return &weirv1.DescribeModelResponse{
		Version: 4, Takes: []*weirv1.ModelInput{{Name: "distance", Kind: "number"}, {Name: "when", Kind: "time", Optional: true}},
		Classes: []string{"late", "punctual"}, Source: "These are usual values.", Command: "weir predict live 700,2006-01-02",
	}, nil
}

func TestModelShowListsInputsInOrder(t *testing.T) {
	r := fakeRegistry{versions: []*weirv1.ModelVersion{{Model: "flights", Version: 3}, {Model: "flights", Version: 4, Deployments: []string{"live"}}, {Model: "digits", Version: 1}}}
	var text, document strings.Builder
	if err := showModel(t.Context(), r, "flights", "text", &text); err != nil {
		t.Fatal(err)
	}
	const want = `
Version 4 expects 2 values per record, in this order:

POSITION  INPUT     KIND    NULLABLE
1         distance  number  no
2         when      time    yes

A request must have every input. If a nullable input has no value, send null.

Classes, in the order of the probabilities: late, punctual.

Example request. These are usual values.

  weir predict live 700,2006-01-02
`
	if !strings.HasSuffix(text.String(), want) {
		t.Errorf("%s\nwant at the end\n%s", &text, want)
	}
	if err := showModel(t.Context(), r, "flights", "json", &document); err != nil {
		t.Fatal(err)
	}
	var versions []struct {
		Version int
		Inputs  []struct{ Name, Kind string }
	}
	if err := json.Unmarshal([]byte(document.String()), &versions); err != nil || len(versions) != 2 || len(versions[1].Inputs) != 2 || versions[1].Inputs[1].Name != "when" {
		t.Errorf("%v: %+v", err, versions)
	}
}

func TestModelShowReportsAnUnreadableSignatureInJSON(t *testing.T) {
	var document strings.Builder
	r := fakeRegistry{versions: []*weirv1.ModelVersion{{Model: "digits", Version: 1}}}
	if err := showModel(t.Context(), r, "digits", "json", &document); err != nil || !strings.Contains(document.String(), `"signature_error"`) {
		t.Errorf("%v\n%s", err, &document)
	}
}

func TestUnknownModelsAreSuggested(t *testing.T) {
	r := fakeRegistry{versions: []*weirv1.ModelVersion{{Model: "flights", Version: 1}, {Model: "digits", Version: 1}, {Model: "digits", Version: 2}}}
	for name, want := range map[string]string{
		"digit": `model "digit" not found (did you mean "digits"?); available: digits, flights`,
		"x":     `model "x" not found; available: digits, flights`,
	} {
		if err := showModel(t.Context(), r, name, "text", nil); err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
