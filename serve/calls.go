package serve

import (
	"context"
	"maps"
	"slices"
	"strconv"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// answer answers a request of any kind.
func (p *Process) answer(ctx context.Context, r *mux.Request) (*mux.Answer, error) {
	if r.Deployment == "" {
		return p.aboutProcess(r)
	}
	if refusal := r.CheckPlace(); refusal != nil {
		return refusal, nil
	}
	var versions []*weirv1.ServedVersion
	if r.Version == nil { // The caller has come here himself.
		var err error
		if r.Version, versions, err = p.names.find(r.Deployment, r.Named); err != nil {
			return p.answerAbsent(r, err)
		}
	}
	if err := p.owners.check(ctx, p.cfg.Store, r.Version); err != nil {
		return p.answerAbsent(r, err)
	}
	if r.IsPrediction() {
		return p.infer(ctx, r)
	}
	switch r.Path {
	case protocol.PathStats, "ModelStatistics":
		if versions == nil || r.Named != "" {
			versions = []*weirv1.ServedVersion{r.Version}
		}
		return p.answerStatistics(r, map[string][]*weirv1.ServedVersion{r.Deployment: versions})
	case protocol.PathReady:
		return protocol.JSONAnswer(modelReady{r.Deployment, true}), nil
	case "ModelReady":
		return protocol.MessageAnswer(&inferencev2.ModelReadyResponse{Ready: true}), nil // It is loaded when it is asked.
	}
	s, err := p.open(ctx, r)
	if err != nil {
		return nil, err
	}
	defer p.close(s)
	names := []string{}
	for _, v := range versions {
		names = append(names, strconv.FormatUint(v.GetVersion(), 10))
	}
	if len(names) == 0 {
		names = append(names, strconv.FormatUint(r.Version.GetVersion(), 10))
	}
	if answer := s.protocol.Describe(r, names); answer != nil {
		return answer, nil
	}
	return nil, protocol.RefusePlace(r.Place())
}

type modelReady struct {
	Name  string `json:"name"`
	Ready bool   `json:"ready"`
}

// answerAbsent answers a request about a version that does not answer here.
func (p *Process) answerAbsent(r *mux.Request, err error) (*mux.Answer, error) {
	if r.IsPrediction() {
		p.metrics.nobody.count(codeOf(err))
	}
	if r.Path == "ModelReady" {
		return protocol.MessageAnswer(&inferencev2.ModelReadyResponse{}), nil
	}
	return nil, err
}

// aboutProcess answers requests that are about no model.
func (p *Process) aboutProcess(r *mux.Request) (*mux.Answer, error) {
	if r.Path == "models/stats" || r.Path == "ModelStatistics" {
		return p.answerStatistics(r, p.names.all())
	}
	server := protocol.Server{Version: p.cfg.Version, Ready: p.ready, Models: p.models}
	return server.Answer(r)
}

// models lists the versions that callers can ask here.
func (p *Process) models() (list []protocol.ModelState) {
	all := p.names.all()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, v := range all[name] {
			list = append(list, protocol.ModelState{Name: name, Version: strconv.FormatUint(v.GetVersion(), 10), State: protocol.StateReady})
		}
	}
	return list
}
