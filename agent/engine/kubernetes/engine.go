// Package kubernetes runs tasks as Kubernetes pods. It creates, deletes and watches the pods, and reports why they are
// pending or gone. Everything else is done inside the pod by `weir task run`.
//
// Start with New. The decisions are pure functions: pod.go builds a pod's manifest, isolation.go keeps credentials out
// of the task's container, podstatus.go and nodeloss.go interpret a pod's status and the probes of liveness.go,
// capacity.go sums the nodes, and gang.go implements gang scheduling, whose actions reconcile.go performs.
package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/proxy"
	"github.com/weir-ml/weir/internal/wait"
)

// Config specifies where and how pods run.
type Config struct {
	// Node is the name of the agent's node. Pods are labeled with it, so that the next agent with that name finds them.
	Node string
	// Namespace is the namespace of the pods. Default: the client's.
	Namespace string
	// Image has the Weir binary as its entry point. Pods with another image copy the binary from it.
	Image string
	// Template is a Pod in YAML with the settings that Weir does not control, such as node selectors, tolerations,
	// volumes, variables and the service account. Its container "task", or else its first one, runs the task. Default:
	// none.
	Template []byte
	// Storage is the URL of the blob store, and Environment is the agent's environment. A volume is hidden from tasks if
	// it holds the store, or a credentials file named by an environment variable.
	Storage     string
	Environment []string
	// Limit is the total capacity for tasks, regardless of the current nodes. Default: the capacity of the nodes.
	Limit *weirv1.Resources
	// Logger receives the engine's log. Default: none.
	Logger *slog.Logger
}

// Engine runs tasks as pods of one namespace.
type Engine struct {
	cfg      Config
	client   *apiserver.Client
	template template
	changed  chan struct{} // signaled for changes that do not come from the pod watch

	mu sync.Mutex // guards the fields below
	// pods are this agent's pods by uid; nil until the first list.
	pods map[string]pod
	// events has the latest event that explains a wait, by pod uid.
	events map[string]event
	// unreachable is the set of the nodes that have stopped reporting.
	unreachable map[string]bool
	// probes has the probes of the pods on those nodes, by pod uid.
	probes map[string]probeHistory
	// gangs are the gangs that have not started, by id. Only Watch modifies a gang once it is here.
	gangs map[string]*gang
	// dropped are removed tasks that their gangs must stop waiting for.
	dropped []string
	// vanished holds the tasks whose pods have disappeared, until Remove is called for them.
	vanished map[string]engine.TaskInfo
	// devices has the device resource names that were last seen on the nodes.
	devices deviceNames
	// removed is the set of uids of the pods that this engine has deleted.
	removed map[string]bool
}

var _ engine.Engine = (*Engine)(nil)

// New returns an engine that uses the given API server.
func New(cfg Config, client *apiserver.Client) (*Engine, error) {
	cfg.Namespace = cmp.Or(cfg.Namespace, client.Namespace)
	if cfg.Image == "" {
		return nil, errors.New("the kubernetes engine needs a container image with the Weir binary")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	t, err := parseTemplate(cfg.Template)
	if err != nil {
		return nil, err
	}
	return &Engine{
		cfg: cfg, client: client, template: t, changed: make(chan struct{}, 1),
		gangs: make(map[string]*gang), vanished: make(map[string]engine.TaskInfo), removed: make(map[string]bool),
	}, nil
}

// OwnImage returns the image of the pod in which this program runs.
func OwnImage(ctx context.Context, client *apiserver.Client) (string, error) {
	name, err := os.Hostname()
	if err != nil {
		return "", err
	}
	var ownPod struct {
		Spec struct {
			Containers []struct{ Image string }
		}
	}
	if err := client.Get(ctx, "/api/v1/namespaces/"+client.Namespace+"/pods/"+name, nil, &ownPod); err != nil {
		return "", fmt.Errorf("look up this pod's container image: %w", err)
	}
	if len(ownPod.Spec.Containers) == 0 {
		return "", errors.New("this pod has no container")
	}
	return ownPod.Spec.Containers[0].Image, nil
}

// Name returns "kubernetes".
func (e *Engine) Name() string { return "kubernetes" }

// Isolation implements engine.Engine.
func (e *Engine) Isolation() engine.Isolation {
	return engine.Isolation{Proxy: proxy.URL(proxySocket), Gap: e.cfg.isolationGap(e.template)}
}

func (e *Engine) path(kind string) string {
	return "/api/v1/namespaces/" + e.cfg.Namespace + "/" + kind
}

// Submit creates the pods of a gang. A single pod starts immediately; Watch starts larger gangs.
func (e *Engine) Submit(ctx context.Context, request engine.Gang) error {
	id := hash(request.Tasks[0].Spec.GetTaskId())
	e.mu.Lock()
	devices := e.devices
	e.mu.Unlock()
	g := new(gang)
	for _, task := range request.Tasks {
		manifest := e.cfg.manifest(e.template, request, id, task, devices)
		g.members = append(g.members, member{
			taskID: task.Spec.GetTaskId(), name: podName(request.Name, task.Spec.GetTaskId()), manifest: manifest,
			secret: map[string][]byte{orderFile: task.Order, settingsFile: task.ProxySettings},
		})
	}
	if err := e.createPods(ctx, g); err != nil {
		return err
	}
	if len(g.members) == 1 {
		return e.startPods(ctx, g)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.gangs[id] = g
	wait.Notify(e.changed)
	return nil
}

func (e *Engine) deletePod(ctx context.Context, name, uid string, options object) error {
	e.mu.Lock()
	e.removed[uid] = true
	e.mu.Unlock()
	err := e.client.Delete(ctx, e.path("pods/"+name), merge(object{"preconditions": object{"uid": uid}}, options))
	if apiserver.HasStatus(err, http.StatusConflict) { // another pod has the name now
		return nil
	}
	return err
}

// Remove deletes the pods of the given tasks.
func (e *Engine) Remove(ctx context.Context, taskIDs ...string) error {
	e.mu.Lock()
	var toDelete []pod
	for _, p := range e.pods {
		if slices.Contains(taskIDs, p.task()) && (p.Metadata.DeletedAt == nil || !e.removed[p.Metadata.UID]) {
			toDelete = append(toDelete, p)
		}
	}
	for _, id := range taskIDs {
		delete(e.vanished, id)
	}
	e.dropped = append(e.dropped, taskIDs...)
	unreachable := e.unreachable
	wait.Notify(e.changed)
	e.mu.Unlock()
	var err error
	for _, p := range toDelete {
		var options object
		if unreachable[p.Spec.NodeName] { // If the node returns, its task has nothing to save.
			options = object{"gracePeriodSeconds": 1}
		}
		err = errors.Join(err, e.deletePod(ctx, p.Metadata.Name, p.Metadata.UID, options))
	}
	return err
}

// reconcileInterval is how often waiting gangs are checked if nothing changes.
const reconcileInterval = 5 * time.Second

// Watch implements engine.Engine. It also starts the gangs whose pods are all scheduled.
func (e *Engine) Watch(ctx context.Context, update func([]engine.TaskInfo)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		query := url.Values{"labelSelector": {nodeLabel + "=" + labelValue(e.cfg.Node)}}
		apiserver.ListAndWatch(ctx, e.client, e.path("pods"), query, e.cfg.Logger, func(pods map[string]pod) {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.setPods(pods)
			wait.Notify(e.changed)
		})
	})
	wg.Go(func() {
		apiserver.ListAndWatch(ctx, e.client, e.path("events"), url.Values{"fieldSelector": {eventSelector}}, e.cfg.Logger, func(events map[string]event) {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.events = latestEvents(events)
			wait.Notify(e.changed)
		})
	})
	wg.Go(func() {
		apiserver.ListAndWatch(ctx, e.client, "/api/v1/nodes", nil, e.cfg.Logger, func(machines map[string]machine) {
			unreachable := unreachableNodes(machines)
			e.mu.Lock()
			defer e.mu.Unlock()
			if !maps.Equal(e.unreachable, unreachable) {
				e.unreachable = unreachable
				wait.Notify(e.changed)
			}
		})
	})
	ticks := time.Tick(reconcileInterval)
	for first := true; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-e.changed:
		case <-ticks:
		}
		e.mu.Lock()
		known := e.pods != nil
		e.mu.Unlock()
		if !known {
			continue
		}
		if first {
			first = false
			e.deleteOrphans(ctx)
		}
		e.reconcileGangs(ctx)
		e.probeSuspects(ctx)
		update(e.taskInfos())
	}
}

// setPods replaces the known pods, and records those that disappeared unexpectedly. The caller holds e.mu.
func (e *Engine) setPods(pods map[string]pod) {
	for uid, old := range e.pods {
		if _, ok := pods[uid]; ok {
			continue
		}
		if !e.removed[uid] {
			e.vanished[old.task()] = old.deletedInfo()
		}
		delete(e.removed, uid)
	}
	e.pods = maps.Clone(pods)
}

// taskInfos returns the state of all known tasks.
func (e *Engine) taskInfos() []engine.TaskInfo {
	e.mu.Lock()
	defer e.mu.Unlock()
	known := maps.Clone(e.vanished)
	for uid, p := range e.pods {
		if _, ok := known[p.task()]; ok && e.removed[uid] {
			continue
		}
		known[p.task()] = p.taskInfo(e.events[uid])
		if p.isStranded(e.template, e.unreachable, e.probes[uid], time.Now()) {
			known[p.task()] = p.lostInfo("its Kubernetes node " + p.Spec.NodeName + " stopped responding")
		}
	}
	for _, g := range e.gangs {
		for _, m := range g.members {
			known[m.taskID] = engine.TaskInfo{TaskID: m.taskID, State: engine.Waiting, Reason: g.waitReason()}
		}
	}
	return slices.Collect(maps.Values(known))
}
