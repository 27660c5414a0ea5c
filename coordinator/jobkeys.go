package coordinator

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/internal/slurm/batch"
)

// All keys of jobs follow from one secret, which the state has sealed like those of teams. So they outlast a change of the cluster's own.

const (
	// jobPrefix begins the token of a job.
	jobPrefix = "job:"
	// inlineScriptBytes is the longest script that stays in the state, as for other values.
	inlineScriptBytes = 4 << 10
	// A leader remembers maxJobFiles objects that it has stored, for rememberedFor. That is far less than the collector leaves them alone.
	maxJobFiles, rememberedFor = 4096, time.Hour
)

// methodsOfJobs are those that Slurm's commands call, and all that the token of a job opens.
var methodsOfJobs = []string{
	weirv1.Control_SubmitJob_FullMethodName, weirv1.Control_ListJobs_FullMethodName, weirv1.Control_ChangeJobs_FullMethodName,
	weirv1.Control_WatchJob_FullMethodName, weirv1.Control_GetCluster_FullMethodName, weirv1.Control_GetCaller_FullMethodName,
	weirv1.Control_ListNodes_FullMethodName, weirv1.Control_ListQueue_FullMethodName, weirv1.Control_SetPriority_FullMethodName,
	// For workflows.
	weirv1.Control_SubmitRun_FullMethodName, weirv1.Control_FindNeeds_FullMethodName, weirv1.Control_LocateFiles_FullMethodName,
	weirv1.Control_FindObjects_FullMethodName, weirv1.Control_StoreObjects_FullMethodName,
}

var errNoJobsKey = errors.New("the cluster has no encryption key for jobs")

// jobsKey returns the secret from which the keys of jobs follow.
func (c *Coordinator) jobsKey() (string, error) {
	var secret *weirv1.Secret
	c.store.view(func(m *state.Machine) { secret = m.Secret(rbac.Cluster, state.JobsKey) })
	if secret == nil || secret.Lost {
		return "", errNoJobsKey
	}
	v, err := c.vault()
	if err != nil {
		return "", err
	}
	key, err := v.Open(secret.Team, secret.Name, secret.Sealed)
	return string(key), err
}

// needJobsKey is jobsKey for a leader, which makes one for the first job.
func (t *term) needJobsKey(ctx context.Context) (string, error) {
	if key, err := t.jobsKey(); !errors.Is(err, errNoJobsKey) {
		return key, err
	}
	leave, err := t.retrying.enter(ctx)
	if err != nil {
		return "", err
	}
	defer leave()
	if key, err := t.jobsKey(); !errors.Is(err, errNoJobsKey) {
		return key, err
	}
	v, err := t.vault()
	if err != nil {
		return "", err
	}
	secret := &weirv1.Secret{Team: rbac.Cluster, Name: state.JobsKey, Sealed: v.Seal(rbac.Cluster, state.JobsKey, []byte(rand.Text()+rand.Text()))}
	// The entry is awaited even if the caller goes: else it might replace the key that the next one makes.
	if err := whole(t.reign).changeSecrets(t.ctx, "", &weirv1.SecretsChange{Set: []*weirv1.Secret{secret}}); err != nil {
		return "", err
	}
	return t.jobsKey()
}

// stepKey opens the nodes of a job to srun. All processes of one start share it.
func stepKey(key, taskID string) []byte {
	id, _ := state.ParseTaskID(taskID) // The state has made it.
	return mac(key, fmt.Sprintf("steps:%s/%s/%d/%d", id.Run, id.Step, id.Attempt, id.Incarnation))
}

func environmentKey(key string, salt []byte) []byte { return mac(key, "environment:"+string(salt)) }

func jobToken(key, taskID string) string {
	return jobPrefix + taskID + "." + derive(key, jobPrefix+taskID)
}

// identifyJob returns who calls with the token of a job.
func (c *Coordinator) identifyJob(token string) (who identity, ok bool) {
	key, err := c.jobsKey()
	end := strings.LastIndexByte(token, '.')
	if err != nil || end < len(jobPrefix) || !hmac.Equal([]byte(token), []byte(jobToken(key, token[len(jobPrefix):end]))) {
		return identity{}, false
	}
	who = identity{role: rolePerson, job: true}
	c.store.view(func(m *state.Machine) { who.caller, who.vouched, ok = m.JobCaller(token[len(jobPrefix):end]) })
	return who, ok
}

// keyJob adds the keys to what an agent is told of a job.
func (t *term) keyJob(taskID string, place *weirv1.JobPlace) {
	key, err := t.needJobsKey(t.ctx)
	if err != nil {
		place.Problem = err.Error()
		return
	}
	place.Key, place.EnvironmentKey = stepKey(key, taskID), environmentKey(key, place.Spec.EnvironmentSalt)
	t.store.view(func(m *state.Machine) {
		if _, _, ok := m.JobCaller(taskID); ok {
			place.Token = jobToken(key, taskID)
		}
	})
}

// newsOfJobs returns what the agent has not been told of jobs.
func (o *orders) newsOfJobs(all []state.JobOrder, now time.Time) (news []*weirv1.JobOrder) {
	told := o.jobs
	o.jobs = make(map[string]state.JobOrder, len(all))
	for _, job := range all {
		id := job.Order.TaskId
		if before := told[id]; !before.Deadline.Equal(job.Deadline) || !proto.Equal(before.Order, job.Order) {
			order := proto.CloneOf(job.Order)
			if !job.Deadline.IsZero() {
				order.RemainingMs = uint64(max(job.Deadline.Sub(now).Milliseconds(), 1))
			}
			news = append(news, order)
		}
		o.jobs[id] = job
		delete(told, id)
	}
	for id, before := range told { // Nothing holds for these any more.
		if before.Order.Ending == 0 {
			news = append(news, &weirv1.JobOrder{TaskId: id})
		}
	}
	return news
}

// jobFiles remembers what a leader has stored for jobs: most of them come with the variables and the script of the one before. The zero value
// knows nothing.
type jobFiles struct {
	mu     sync.Mutex // guards stored
	stored map[string]time.Time
}

// keep stores content, and returns its digest.
func (f *jobFiles) keep(ctx context.Context, objects cas.Store, content []byte) (string, error) {
	digest := cas.Digest(content)
	f.mu.Lock()
	at := f.stored[digest]
	f.mu.Unlock()
	if time.Since(at) < rememberedFor {
		return digest, nil
	}
	if _, err := objects.Put(ctx, content); err != nil {
		return "", err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stored == nil || len(f.stored) >= maxJobFiles {
		f.stored = make(map[string]time.Time)
	}
	f.stored[digest] = time.Now()
	return digest, nil
}

// storeJob puts the variables of a job into the blob store, encrypted, and its script if that is long.
func (t *term) storeJob(ctx context.Context, spec *weirv1.JobSpec, variables [][]byte) (err error) {
	key, err := t.needJobsKey(ctx)
	if err != nil {
		return err
	}
	objects := cas.In(t.blobs)
	if content := strings.Join(batch.ParseEnvironment(variables).Portable().List(), "\x00"); content != "" {
		spec.EnvironmentSalt = mac(key, "salt:"+callerTeam(ctx)+"/"+callOf(ctx).user+"\x00"+content)
		wrapped, err := vault.Wrap(environmentKey(key, spec.EnvironmentSalt), []byte(content))
		if err == nil {
			spec.EnvironmentDigest, err = t.jobFiles.keep(ctx, objects, wrapped)
		}
		if err != nil {
			return fmt.Errorf("store the job's environment: %w", err)
		}
	}
	if len(spec.Script) > inlineScriptBytes {
		if spec.ScriptDigest, err = t.storeScript(ctx, spec.Script); err != nil {
			return fmt.Errorf("store the script: %w", err)
		}
		spec.Script = nil
	}
	return nil
}

// storeScript stores a script as content that the team of the caller has brought, and returns its digest.
func (t *term) storeScript(ctx context.Context, script []byte) (string, error) {
	if t.severalTeams() && !t.holdings.has(cas.Digest(script), callerTeam(ctx)) {
		if err := t.takeContent(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{script}}); err != nil {
			return "", err
		}
	}
	return t.jobFiles.keep(ctx, cas.In(t.blobs), script)
}
