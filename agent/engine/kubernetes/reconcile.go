package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
)

// createPods creates all pods of a gang, or none.
func (e *Engine) createPods(ctx context.Context, g *gang) error {
	for i := range g.members {
		m := &g.members[i]
		var created pod
		err := e.client.Create(ctx, e.path("pods"), m.manifest, &created)
		if apiserver.HasStatus(err, http.StatusConflict) { // an earlier request succeeded, but its response was lost
			err = e.client.Get(ctx, e.path("pods/"+m.name), nil, &created)
		}
		if err == nil {
			m.uid = created.Metadata.UID
			continue
		}
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		e.deletePods(cleanupCtx, g)
		if isPermanent(err) {
			return fmt.Errorf("the Kubernetes API server %w the pod: %w", engine.ErrRefused, err)
		}
		return err
	}
	return nil
}

// isPermanent reports whether the API server would reject the pod again. An exhausted quota may be freed later.
func isPermanent(err error) bool {
	return apiserver.HasStatus(err, http.StatusBadRequest, http.StatusUnprocessableEntity) ||
		(apiserver.HasStatus(err, http.StatusForbidden) && !waitsForQuota(err.Error()))
}

// startPods creates the Secrets with the orders, which lets the pods start. Each Secret is owned by its pod, and so is
// deleted with it.
func (e *Engine) startPods(ctx context.Context, g *gang) error {
	for _, m := range g.members {
		err := e.client.Create(ctx, e.path("secrets"), object{
			"apiVersion": "v1", "kind": "Secret", "immutable": true, "data": m.secret,
			"metadata": object{
				"name": m.name, "labels": object{"app.kubernetes.io/managed-by": "weir", nodeLabel: labelValue(e.cfg.Node)},
				"ownerReferences": []any{object{"apiVersion": "v1", "kind": "Pod", "name": m.name, "uid": m.uid}},
			},
		}, nil)
		if err != nil && !apiserver.HasStatus(err, http.StatusConflict) {
			return fmt.Errorf("create the task secret for pod %s: %w", m.name, err)
		}
	}
	return nil
}

// deletePods deletes the pods of a gang that has not started.
func (e *Engine) deletePods(ctx context.Context, g *gang) {
	for _, m := range g.members {
		if m.uid == "" {
			continue
		}
		if err := e.deletePod(ctx, m.name, m.uid, object{"gracePeriodSeconds": 1}); err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("cannot delete pod", "pod", m.name, "error", err)
		}
	}
}

// reconcileGangs performs the next action for each waiting gang.
func (e *Engine) reconcileGangs(ctx context.Context) {
	e.mu.Lock()
	for id, g := range e.gangs {
		g.members = slices.DeleteFunc(g.members, func(m member) bool { return slices.Contains(e.dropped, m.taskID) })
		if len(g.members) == 0 {
			delete(e.gangs, id)
		}
	}
	e.dropped = nil
	gangs := maps.Clone(e.gangs)
	actions := make(map[string]action, len(gangs))
	for id, g := range gangs {
		actions[id] = g.nextAction(e.pods, time.Now())
	}
	e.mu.Unlock()
	for id, g := range gangs {
		var err error
		switch actions[id] {
		case actionStart:
			if err = e.startPods(ctx, g); err == nil {
				e.mu.Lock()
				delete(e.gangs, id)
				e.mu.Unlock()
			}
		case actionRelease:
			e.cfg.Logger.Info("releasing the pods of a partially scheduled gang", "gang", g.members[0].name, "reason", g.reason)
			e.deletePods(ctx, g)
			g.backOff(time.Now(), rand.Float64())
		case actionRecreate:
			if err = e.createPods(ctx, g); err == nil {
				g.retryAt = time.Time{}
			}
		}
		if err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("cannot start gang; retrying", "gang", id, "error", err)
		}
	}
}

// deleteOrphans deletes the pending pods whose Secret an earlier agent never created. The leader then replaces their
// tasks.
func (e *Engine) deleteOrphans(ctx context.Context) {
	e.mu.Lock()
	var waiting []pod
	for _, p := range e.pods {
		tracked := false
		for _, g := range e.gangs {
			tracked = tracked || slices.ContainsFunc(g.members, func(m member) bool { return m.uid == p.Metadata.UID })
		}
		if p.Status.Phase == "Pending" && !tracked {
			waiting = append(waiting, p)
		}
	}
	e.mu.Unlock()
	for _, p := range waiting {
		if err := e.client.Get(ctx, e.path("secrets/"+p.Metadata.Name), nil, nil); !apiserver.HasStatus(err, http.StatusNotFound) {
			continue
		}
		if err := e.client.Delete(ctx, e.path("pods/"+p.Metadata.Name), object{"preconditions": object{"uid": p.Metadata.UID}}); err != nil {
			e.cfg.Logger.Warn("cannot delete a pod that has no task secret", "pod", p.Metadata.Name, "error", err)
		}
	}
}

// exceededQuota matches the error of the ResourceQuota admission plugin. The groups are lists such as
// "requests.cpu=2,requests.memory=1Gi".
var exceededQuota = regexp.MustCompile(`exceeded quota: \S+, requested: (\S+), used: \S*, limited: (\S+)`)

// waitsForQuota reports whether a pod that was forbidden with this message can be admitted later: either the usage of a
// new quota is not computed yet, or other pods use the quota. A pod that alone exceeds the quota never fits.
func waitsForQuota(message string) bool {
	match := exceededQuota.FindStringSubmatch(message)
	if match == nil {
		return strings.Contains(message, "exceeded quota") || strings.Contains(message, "status unknown for quota")
	}
	limits := parseQuantities(match[2])
	for name, requested := range parseQuantities(match[1]) {
		if limit, ok := limits[name]; ok && requested > limit {
			return false
		}
	}
	return true
}

// parseQuantities parses a list such as "cpu=2,memory=1Gi". It omits invalid amounts, which thus never fail a step.
func parseQuantities(pairs string) map[string]float64 {
	parsed := make(map[string]float64)
	for pair := range strings.SplitSeq(pairs, ",") {
		name, value, _ := strings.Cut(pair, "=")
		if amount, err := parseQuantity(value); err == nil {
			parsed[name] = amount
		}
	}
	return parsed
}
