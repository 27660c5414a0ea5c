package gateway

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// handleServer handles requests that name no model. Without a routing table, the gateway is live but not ready.
func (g *Gateway) handleServer(ctx context.Context, t *table, r *protocol.Request) *protocol.Answer {
	if t == nil && r.Path != "" && r.Path != "health/live" && !strings.HasPrefix(r.Path, "Server") {
		return noTableResponse()
	}
	if r.Path == "models/stats" || r.Path == "ModelStatistics" {
		if r.Visitor != nil {
			return protocol.Errorf(http.StatusForbidden, "statistics for all models require access to all teams; request a single model").Response()
		}
		return g.statistics(ctx, t.processes(), r)
	}
	server := protocol.Server{
		Version: g.cfg.Version,
		Ready: func() error {
			if t == nil {
				return errNoTable
			}
			if g.leaving.Load() {
				return errLeaving
			}
			return nil
		},
		Models: func() []protocol.ModelState { return models(t.routes, r.Visitor) },
	}
	a, err := server.Handle(r)
	var rejection *protocol.StatusError
	switch {
	case errors.As(err, &rejection):
		return rejection.Response()
	case err != nil:
		return protocol.Errorf(http.StatusInternalServerError, "%v", err).Response()
	}
	return a
}

// models lists the deployed versions that are visible to visitor.
func models(routes *weirv1.Routes, visitor *protocol.Visitor) (list []protocol.ModelState) {
	for _, route := range routes.GetRoutes() {
		if !visitor.Sees(route.GetTeam()) {
			continue
		}
		for _, v := range []*weirv1.ServedVersion{route.GetVersion(), route.GetTrial().GetVersion()} {
			if v != nil {
				list = append(list, protocol.ModelState{Name: route.GetName(), Version: strconv.FormatUint(v.GetVersion(), 10), State: protocol.StateReady})
			}
		}
		if route.GetVersion() == nil {
			list = append(list, protocol.ModelState{Name: route.GetName(), State: protocol.StateLoading, Reason: "no version is serving yet"})
		}
	}
	return list
}
