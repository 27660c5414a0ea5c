package serve

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/internal/apidoc"
)

// handle dispatches a request by its path.
func (p *Process) handle(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	if r.Protocol == protocol.Lookup {
		return p.lookup(ctx, r)
	}
	if r.Deployment == "" {
		return p.handleServer(r)
	}
	if rejection := r.CheckPlace(); rejection != nil {
		return rejection, nil
	}
	var versions []*weirv1.ServedVersion
	if r.Version == nil { // The client called this process directly, not through a gateway.
		var err error
		if r.Version, versions, err = p.index.find(r.Deployment, r.Named); err != nil {
			return p.handleNotFound(r, err)
		}
	}
	if err := p.owners.check(ctx, p.cfg.Store, r.Version); err != nil {
		return p.handleNotFound(r, err)
	}
	if r.IsPrediction() {
		return p.infer(ctx, r)
	}
	switch r.Path {
	case protocol.PathStats, "ModelStatistics":
		if versions == nil || r.Named != "" {
			versions = []*weirv1.ServedVersion{r.Version}
		}
		return p.handleStatistics(r, map[string][]*weirv1.ServedVersion{r.Deployment: versions})
	case protocol.PathReady:
		return protocol.JSONResponse(modelReady{r.Deployment, true}), nil
	case "ModelReady":
		return protocol.ProtoResponse(&inferencev2.ModelReadyResponse{Ready: true}), nil // The model is loaded on demand.
	}
	s, err := p.open(ctx, r)
	if err != nil {
		return nil, err
	}
	defer p.close(s)
	if r.Protocol == protocol.HTTP && (r.Path == protocol.PathOpenAPI || r.Path == protocol.PathDocs) {
		return document(s, r)
	}
	names := []string{}
	for _, v := range versions {
		names = append(names, strconv.FormatUint(v.GetVersion(), 10))
	}
	if len(names) == 0 {
		names = append(names, strconv.FormatUint(r.Version.GetVersion(), 10))
	}
	if response := s.codec().Describe(r, names); response != nil {
		return response, nil
	}
	return nil, protocol.NoEndpoint(r.Place())
}

// document responds with the OpenAPI document of a version's plain JSON endpoint, or with its HTML page.
func document(s servable, r *protocol.Request) (*protocol.Answer, error) {
	endpoint := apidoc.Endpoint{
		Name: r.Deployment, Version: r.Version.GetVersion(), Signature: s.protocol.Signature(),
		Catalog: s.protocol.CatalogInput(), Explains: s.explainer != nil,
	}
	if !s.isImported() {
		endpoint.Schema = s.schema
	}
	if s.schema != nil {
		endpoint.Baseline = s.schema.Baseline
	}
	if r.Path == protocol.PathOpenAPI {
		return protocol.JSONResponse(endpoint.OpenAPI()), nil
	}
	page, err := endpoint.Page()
	return &protocol.Answer{Code: http.StatusOK, Header: protocol.Header{ContentType: "text/html; charset=utf-8", JSONBytes: -1}, Body: page}, err
}

type modelReady struct {
	Name  string `json:"name"`
	Ready bool   `json:"ready"`
}

// handleNotFound responds to a request for a version that this process cannot serve.
func (p *Process) handleNotFound(r *protocol.Request, err error) (*protocol.Answer, error) {
	if r.IsPrediction() {
		p.metrics.notFound.count(codeOf(err))
	}
	if r.Path == "ModelReady" {
		return protocol.ProtoResponse(&inferencev2.ModelReadyResponse{}), nil
	}
	return nil, err
}

// handleServer handles requests that name no model, such as health checks.
func (p *Process) handleServer(r *protocol.Request) (*protocol.Answer, error) {
	if r.Path == "models/stats" || r.Path == "ModelStatistics" {
		return p.handleStatistics(r, p.index.all())
	}
	server := protocol.Server{Version: p.cfg.Version, Ready: p.ready, Models: p.models}
	return server.Handle(r)
}

// models lists the versions that direct clients can request.
func (p *Process) models() (list []protocol.ModelState) {
	all := p.index.all()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, v := range all[name] {
			list = append(list, protocol.ModelState{Name: name, Version: strconv.FormatUint(v.GetVersion(), 10), State: protocol.StateReady})
		}
	}
	return list
}
