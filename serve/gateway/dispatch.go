package gateway

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/model"
)

const (
	// maxRejections is how many processes may reject a request before the rejection is returned to the client.
	maxRejections = 3
	// scaleUpTime is how long a deployment may take to add replicas.
	scaleUpTime = 8 * time.Second
	// shardWait is how long a request is held while a shard has no copy.
	shardWait = 25 * time.Second
)

// A request that gets no response is retried after retryBackoff, and whenever the routing table changes.
var retryBackoff = backoff.Exponential{Initial: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// dispatch sends a request to the destination's processes until one responds. Predictions are idempotent, so retrying
// after a failure is safe (X3). If no process is available, because the deployment has scaled to zero or its processes
// are being replaced, the request waits until ctx is done. If all are overloaded and the deployment can scale up, it
// waits for up to scaleUpTime.
func (g *Gateway) dispatch(ctx context.Context, t *table, d *destination, r *protocol.Request) *protocol.Answer {
	tracked := g.load.enter(d.Name)
	defer tracked.leave()
	start, attempt := time.Now(), 1
	var unavailable *protocol.Answer
	for {
		a := g.forward(ctx, d, r)
		if a != nil && a.Untouched && a.Code == http.StatusServiceUnavailable && r.Version.GetShards() > 0 && time.Since(start) < shardWait {
			a, unavailable = nil, a // A shard is being replaced (SH3).
		}
		if a != nil && a.Untouched && a.Code == http.StatusTooManyRequests && d.mayScaleUp() && time.Since(start) < scaleUpTime {
			a = nil
		}
		if a != nil {
			tracked.addComputeTime(a.Took)
			return a
		}
		if ctx.Err() != nil {
			break
		}
		tracked.beginWait()
		changed := g.routes.changeChan()
		if next := g.routes.table(); next != t {
			t = next
		} else {
			select {
			case <-changed:
				t = g.routes.table()
			case <-time.After(retryBackoff.Delay(attempt)):
				attempt++
			case <-ctx.Done():
			}
		}
		tracked.endWait()
		next, err := t.find(r)
		if err != nil {
			return protocol.Errorf(http.StatusNotFound, "%v", err).Response()
		}
		r.Version = versionForRetry(r, d, next)
		d = next
		if r.Version == nil {
			r.Version = d.Route.GetVersion()
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return protocol.Errorf(protocol.CodeClientGone, "the client disconnected").Response()
	}
	if unavailable != nil {
		return unavailable
	}
	if len(d.processes) == 0 {
		return retryLater("%s has no replica yet; try again", d.Name)
	}
	return retryLater("%s: no replica responded in time; retry, or send fewer records per request", d.Name)
}

// versionForRetry returns the version with which to retry a request after its destination has changed. If the number of
// shards or the image has changed, the processes that held the old version may be gone, so the request moves to the
// current one, unless the client or a rollout has chosen its version.
func versionForRetry(r *protocol.Request, old, next *destination) *weirv1.ServedVersion {
	current := next.Route.GetVersion()
	if r.Version == nil || current == nil || (r.Version.Shards == current.Shards && r.Version.Image == current.Image) {
		return r.Version
	}
	if old.Version == nil && r.Prediction == "" {
		return current
	}
	version := proto.CloneOf(r.Version)
	version.Shards = current.Shards
	return version
}

// mayScaleUp reports whether more capacity may arrive soon: the deployment is below its maximum, or requested replicas
// are still starting. Replicas that have just started count too, because they are working through a backlog.
func (d *destination) mayScaleUp() bool {
	maxReplicas := d.Route.GetMostReplicas()
	desired := d.Route.GetReplicas()
	if maxReplicas == 0 {
		return false
	}
	return maxReplicas > desired || int(desired) > len(d.processes) ||
		slices.ContainsFunc(d.processes[:d.numHolders], (*process).isNew)
}

// forward tries the processes in turn. It returns the last rejection if all reject the request, and nil if none
// responds.
func (d *destination) forward(ctx context.Context, r *protocol.Request) *protocol.Answer {
	var triedSpace [4]*process
	tried := triedSpace[:0]
	var rejection *protocol.Answer
	numRejections := 0
	for ctx.Err() == nil && len(tried) < len(d.processes) {
		p := d.choose(tried)
		if p == nil {
			break
		}
		a, err := p.forward(ctx, r)
		if err == nil && !a.Untouched {
			return a
		}
		if err == nil {
			rejection = a
			numRejections++
			if numRejections == maxRejections || (a.Code == http.StatusTooManyRequests && len(tried)+1 >= d.numHolders) {
				break // The remaining processes would first have to load the model.
			}
		}
		tried = append(tried, p)
	}
	return rejection
}

const (
	// parameterMinVersion is the request parameter that names the oldest acceptable checkpoint.
	parameterMinVersion = "min_version"
	// minVersionTimeout is how long a request waits for that checkpoint.
	minVersionTimeout = 2 * time.Second
)

// awaitCheckpoint implements min_version for a deployment that follows a training job: it waits until the deployment
// serves the requested checkpoint or a newer one. It returns the latest table and destination, or an error response.
func (g *Gateway) awaitCheckpoint(ctx context.Context, t *table, d *destination, r *protocol.Request) (*table, *destination, *protocol.Answer) {
	if r.Header.ContentEncoding == "" && !bytes.Contains(r.Body, []byte(parameterMinVersion)) {
		return t, d, nil
	}
	text, found := protocol.Key(r, parameterMinVersion)
	if !found {
		return t, d, nil
	}
	minValue, ok := model.ParsePoint(text)
	if !ok {
		return t, d, protocol.Errorf(http.StatusBadRequest, "%s must be a checkpoint name from a response, such as %s, got %q",
			parameterMinVersion, r.Version.Point, text).Response()
	}
	ctx, cancel := context.WithTimeout(ctx, minVersionTimeout)
	defer cancel()
	for {
		changed := g.routes.changeChan()
		if latest := g.routes.table(); latest != t {
			next, err := latest.find(r)
			if err != nil {
				return t, d, protocol.Errorf(http.StatusNotFound, "%v", err).Response()
			}
			t, d, r.Version = latest, next, next.Route.GetVersion()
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
		case <-changed:
		case <-ctx.Done():
			return t, d, retryLater("%s is serving checkpoint %s and has not loaded %s yet", d.Name, r.Version.Point, text)
		}
	}
}
