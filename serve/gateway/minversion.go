package gateway

import (
	"bytes"
	"context"
	"net/http"
	"time"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

const (
	// parameterMinVersion is the request parameter that names the oldest acceptable checkpoint.
	parameterMinVersion = "min_version"
	// minVersionTimeout is how long a request waits for that checkpoint.
	minVersionTimeout = 2 * time.Second
)

// awaitCheckpoint implements min_version for a deployment that follows a training job: it waits until the deployment
// serves the requested checkpoint or a newer one. It returns the latest table and destination, or an error response.
func (g *Gateway) awaitCheckpoint(ctx context.Context, t *table, d *destination, r *mux.Request) (*table, *destination, *mux.Answer) {
	if r.Header.ContentEncoding == "" && !bytes.Contains(r.Body, []byte(parameterMinVersion)) {
		return t, d, nil
	}
	text, found := protocol.Key(r, parameterMinVersion)
	if !found {
		return t, d, nil
	}
	minValue, ok := model.ParsePoint(text)
	if !ok {
		return t, d, protocol.Errorf(http.StatusBadRequest, "%s must be a checkpoint name from a response, such as %s, got %q", parameterMinVersion, r.Version.Point, text).Response()
	}
	ctx, cancel := context.WithTimeout(ctx, minVersionTimeout)
	defer cancel()
	for {
		change := g.routes.change()
		if newest := g.routes.table(); newest != t {
			next, err := newest.find(r)
			if err != nil {
				return t, d, protocol.Errorf(http.StatusNotFound, "%v", err).Response()
			}
			t, d, r.Version = newest, next, next.Route.GetVersion()
		}
		now, _ := model.ParsePoint(r.Version.GetPoint())
		if now.Run != minValue.Run || now.Step != minValue.Step {
			return t, d, protocol.Errorf(http.StatusBadRequest, "%s is serving step %d of run %d, but %s refers to a different training job: %s",
				d.Name, r.Version.GetVersion(), now.Run, parameterMinVersion, text).Response()
		}
		if now.Compare(minValue) >= 0 {
			return t, d, nil
		}
		select {
		case <-change:
		case <-ctx.Done():
			return t, d, retryLater("%s is serving checkpoint %s and has not loaded %s yet", d.Name, r.Version.Point, text)
		}
	}
}
