package models

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/driftsummary"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/measure"
	"github.com/weir-ml/weir/serve/sample"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// DescribeModel returns the inputs and outputs of a model, with an example record, preferably from the test set.
func (h Handler) DescribeModel(ctx context.Context, request *weirv1.DescribeModelRequest) (*weirv1.DescribeModelResponse, error) {
	c := h.newCall(ctx)
	found, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*resolvedModel, error) { return resolveModel(m, request.GetModel()) })
	if err != nil {
		return nil, err
	}
	signature, spec, schema, err := c.describe(ctx, found.prefix)
	if err != nil {
		return nil, err
	}
	var readSettings []byte
	if schema != nil && schema.Read != nil {
		readSettings, _ = json.Marshal(schema.Read) // It has only strings and integers.
	}
	if request.GetOnlyReadSettings() {
		return &weirv1.DescribeModelResponse{Model: found.model, Version: found.version, ReadSettings: string(readSettings)}, nil
	}
	record, from := c.exampleRecord(ctx, found.run, signature, schema, int(request.GetRecord()))
	if schema == nil {
		if baseline := c.importedBaseline(ctx, found.prefix); baseline != nil {
			record = baseline.Typical
			from = "Typical values of the model's reference table."
		}
	}
	if found.layout != nil {
		if signature, err = protocol.Arrange(signature, found.layout); err != nil {
			return nil, err
		}
	}
	response := sample.Describe(signature, schema, record)
	if schema != nil {
		if spec.Catalog != nil {
			response.Catalog = spec.Catalog.By
		}
		e := c.extrasOf(ctx, found.prefix)
		response.About = summarize(*spec, *schema, e)
		if record != nil && e.Refit != nil {
			from = trainingExample
		}
	}
	response.Model = found.model
	response.Version = found.version
	response.Source = from
	response.ReadSettings = string(readSettings)
	if schema != nil && schema.Unlabeled { // It cannot be served.
		response.Gives = nil
		return response, nil
	}
	if record != nil && schema != nil {
		response.Truth = record[schema.Label]
	}
	base := ""
	if addresses := c.routing.Gateways().Addresses(1); len(addresses) > 0 {
		c.View(func(m *state.Machine) { base = m.GatewayURL(addresses[0]) })
	}
	needsToken := ownership.HasSeveralTeams(c.Term) || strings.HasPrefix(base, "https://")
	sample.AddCommands(response, request.GetModel(), base, sample.ModelPath(request.GetModel()), needsToken)
	return response, nil
}

// resolvedModel is the model version that a name refers to.
type resolvedModel struct {
	model       string
	version     uint64
	prefix, run string
	// layout is set if a deployment serves the version with an input order other than the version's own.
	layout *weirv1.Layout
}

// resolveModel resolves "digits@3", or a bare name: the current version of that deployment, or else the model's latest.
func resolveModel(m *state.Machine, ref string) (*resolvedModel, error) {
	base, _, hasVersion := strings.Cut(ref, "@")
	if d, err := stateview.FindDeployment(m, base); err == nil && !hasVersion && deploy.CurrentVersion(d) != nil {
		v := deploy.CurrentVersion(d)
		found := &resolvedModel{model: v.Model, version: v.Version, prefix: v.Prefix, layout: v.Layout}
		found.run = runOf(m, found)
		return found, nil
	}
	if !hasVersion {
		ref += "@" + workflow.Latest
	}
	name, ok := workflow.ParseName(ref)
	if !ok {
		return nil, status.Errorf(codes.InvalidArgument, "invalid model %q; expected a name such as digits, digits@3 or digits@champion", ref)
	}
	use, err := m.Find(access.KindModel, name)
	if err != nil {
		return nil, leader.UserError(err)
	}
	var exported model.Exported
	if err := json.Unmarshal([]byte(use.Value), &exported); err != nil {
		return nil, err
	}
	found := &resolvedModel{model: exported.Name, version: exported.Version, prefix: exported.Prefix}
	found.run = runOf(m, found)
	return found, nil
}

// runOf returns the id of the run that created a version, or "".
func runOf(m *state.Machine, resolved *resolvedModel) string {
	for _, v := range m.Models(resolved.model) {
		if v.Version == resolved.version {
			return v.RunId
		}
	}
	return ""
}

// describe reads the signature, spec and data schema of a registered version. The last two are nil for an imported
// model.
func (c *call) describe(ctx context.Context, prefix string) (*model.Signature, *model.Spec, *model.Schema, error) {
	content, err := c.Blobs().Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil, nil, err
	}
	signature, err := model.ReadSignature(content)
	if err != nil {
		return nil, nil, nil, err
	}
	var description struct {
		Signature json.RawMessage `json:"signature"`
		Spec      *model.Spec     `json:"spec"`
		Schema    *model.Schema   `json:"schema"`
	}
	if err := json.Unmarshal(content, &description); err != nil {
		return nil, nil, nil, err
	}
	if d, err := foreign.Parse(content); err == nil { // an imported model
		err := d.ReadScores(ctx, c.Blobs())
		return d.Signature, nil, nil, err
	}
	if description.Signature != nil || description.Spec == nil {
		return signature, nil, nil, nil
	}
	return signature, description.Spec, description.Schema, nil
}

// importedBaseline returns the baseline of an imported model, or nil if it has none or cannot be read.
func (c *call) importedBaseline(ctx context.Context, prefix string) *drift.Baseline {
	d, err := foreign.Read(ctx, c.Blobs(), prefix)
	if err != nil {
		return nil
	}
	return d.Baseline
}

// extras are the parts of a model's description that serving does not need.
type extras struct {
	Forest *model.ForestSummary
	Refit  *model.Refit
}

// extrasOf returns the zero value if the description cannot be read.
func (c *call) extrasOf(ctx context.Context, prefix string) (e extras) {
	if content, err := c.Blobs().Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes); err == nil {
		_ = json.Unmarshal(content, &e)
	}
	return e
}

// summarize describes a native model to users, or returns "" if that fails.
func summarize(spec model.Spec, schema model.Schema, e extras) (text string) {
	if spec.Trees == nil {
		text = sample.Summary(spec, schema)
	} else if e.Forest != nil {
		text = sample.TreesSummary(e.Forest, schema)
	}
	if text != "" && e.Refit != nil {
		text += " " + e.Refit.String()
	}
	return text
}

const (
	// exampleRecords is how many records can be chosen as examples, and exampleTimeout bounds the search for them.
	exampleRecords = 100
	exampleTimeout = 2 * time.Second
)

const trainingExample = "This example is a record from the training set."

// errEnoughRecords stops reading a file early.
var errEnoughRecords = errors.New("enough records")

// exampleRecord returns a labeled record from the data of a model's run, and a sentence about its origin. The record is
// nil if none can be read, and the caller then shows typical values.
func (c *call) exampleRecord(
	ctx context.Context, runID string, signature *model.Signature, schema *model.Schema, wanted int,
) (record map[string]string, from string) {
	if schema == nil {
		return nil, "Synthetic values: an imported model has no information about its training data."
	}
	if len(schema.Raw) > 0 && schema.Raw[0].Kind == model.KindFile {
		return nil, "Replace the placeholder with a file."
	}
	const fallback = "Typical values: the coordinator cannot read a record of the dataset."
	ctx, cancel := context.WithTimeout(ctx, exampleTimeout)
	defer cancel()
	if runID == "" {
		return nil, fallback
	}
	run, err := c.runs().Load(ctx, runID)
	if err != nil {
		return nil, fallback
	}
	var columns []string
	if schema.Label != "" { // The data of a model with a catalog has no label.
		columns = append(columns, schema.Label)
	}
	for _, port := range signature.Inputs {
		columns = append(columns, port.Name)
	}
	listed, err := cas.New(c.Blobs()).Files(ctx, run)
	if err != nil {
		return nil, fallback
	}
	store := ownership.StoreOfRun(c.Term, run)
	store.AllowFiles(listed)
	files := source.New(store, listed).Within(ownership.AccessOfRun(c.Term, run))
	for _, data := range c.dataOf(ctx, run, schema.Label) {
		data.BadRecords = 0 // A tolerance would require counting the records first.
		var records [][]string
		err := dataloader.ReadTexts(ctx, files.Of(data), data, columns, func(fields []string) error {
			records = append(records, append([]string(nil), fields...))
			if len(records) == wanted%exampleRecords+1 {
				return errEnoughRecords
			}
			return nil
		})
		if len(records) == 0 {
			c.Logger().Debug("no example record for the model", "run", run.Number, "error", err)
			continue
		}
		record = make(map[string]string)
		for i, field := range records[len(records)-1] {
			record[columns[i]] = field
		}
		if data.Selection != nil && !data.Selection.Test {
			return record, trainingExample
		}
		return record, "This example is a record that was not used for training."
	}
	return nil, fallback
}

// dataOf returns the datasets with this label that a run's steps read, evaluation data first.
func (c *call) dataOf(ctx context.Context, run *weirv1.Run, label string) (found []dataloader.Dataset) {
	for _, matches := range []func(workflow.Traits) bool{
		func(traits workflow.Traits) bool { return traits.Scores && !traits.Compares },
		func(traits workflow.Traits) bool { return traits.Compares },
		workflow.Traits.BuiltInLoop,
	} {
		for _, step := range run.Steps {
			if !matches(workflow.TraitsOf(step.Operator)) {
				continue
			}
			config, err := cas.New(ownership.StoreOfRun(c.Term, run)).Resolve(ctx, step.Config)
			if err != nil {
				continue
			}
			var settings struct{ Data dataloader.Dataset }
			if json.Unmarshal([]byte(config), &settings) != nil || settings.Data.Schema.Label != label || len(settings.Data.Files) == 0 {
				continue
			}
			if s := settings.Data.Selection; s != nil && s.Test && s.From > 0 {
				continue // Its records are at the end, which is slow for a large file.
			}
			found = append(found, settings.Data)
		}
	}
	return found
}

// Predict forwards a small prediction request to a gateway.
func (h Handler) Predict(ctx context.Context, request *weirv1.PredictRequest) (*weirv1.PredictResponse, error) {
	c := h.newCall(ctx)
	found, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*resolvedModel, error) { return resolveModel(m, request.GetModel()) })
	if err != nil {
		return nil, err
	}
	signature, _, _, err := c.describe(ctx, found.prefix)
	if err != nil {
		return nil, err
	}
	body, err := sample.Request(signature, request.GetRecords(), sample.Parameters{Explain: request.GetExplain(), Top: request.GetTop()})
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	header := http.Header{"Content-Type": {"application/json"}}
	if request.GetKey() != "" {
		header.Set("Weir-Key", request.Key)
	}
	address, err := c.gatewayPath(request.GetModel(), found)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	resp, err := c.callGateway(ctx, http.MethodPost, address+"/infer", header, body)
	if err != nil {
		return nil, err
	}
	if resp.code != http.StatusOK {
		return nil, status.Error(grpcCode(resp.code), sample.ErrorMessage(resp.body))
	}
	elapsed := time.Since(start)
	// During a rollout another version may have responded, with different classes.
	if version, err := strconv.ParseUint(resp.header.Get("Weir-Version"), 10, 64); err == nil && version != found.version {
		c.View(func(m *state.Machine) {
			if other, err := resolveModel(m, found.model+"@"+strconv.FormatUint(version, 10)); err == nil {
				found = other
			}
		})
		if signature, _, _, err = c.describe(ctx, found.prefix); err != nil {
			return nil, err
		}
	}
	response, err := sample.ParseResponse(signature, resp.body)
	if err != nil {
		return nil, err
	}
	response.Model, response.Version, response.Seconds = found.model, found.version, elapsed.Seconds()
	return response, nil
}

const (
	// gatewayTimeout bounds a gateway request. Clients time out a second later and retry (see package control), so
	// loading a cold model may span several requests.
	gatewayTimeout = 4 * time.Second
	// replyTime is how long before the caller's deadline a gateway request ends. A call that reaches its deadline gets a
	// generic error, which does not mention the model.
	replyTime = 200 * time.Millisecond
	// maxResponseBytes limits the size of a gateway response.
	maxResponseBytes = 32 << 20
	// maxGatewayAttempts is how many gateways are tried in turn.
	maxGatewayAttempts = 3
)

// gatewayResponse is a buffered HTTP response from a gateway.
type gatewayResponse struct {
	code   int
	header http.Header
	body   []byte
}

// errTooLong reports a response over maxResponseBytes.
var errTooLong = status.Errorf(codes.OutOfRange,
	"the response exceeds %d bytes; send fewer records, or send the request directly to a gateway", maxResponseBytes)

// callGateway sends a request to a gateway, and fails over to the next on a connection error, which is safe because
// predictions are idempotent. An Unavailable error always names this coordinator as the leader, or clients would look
// for another.
func (c *call) callGateway(ctx context.Context, method, path string, header http.Header, body []byte) (*gatewayResponse, error) {
	gateways := c.routing.Gateways()
	addresses := gateways.Addresses(maxGatewayAttempts)
	tlsOnly := false
	c.View(func(m *state.Machine) { tlsOnly = m.Access().GetTlsOnly() })
	if len(addresses) == 0 {
		return nil, status.Error(codes.FailedPrecondition, "no connected node runs a gateway; start one with 'weir agent'")
	}
	timeout, isLastAttempt := gatewayTimeout, false
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < gatewayTimeout+replyTime {
		timeout, isLastAttempt = time.Until(deadline)-replyTime, true
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	dialer := pki.Dialer{
		Keys: pki.KeyringOf(c.Keyring().Current()), Roles: []pki.Role{pki.Node}, Dial: c.Config().Dial,
		AllowPlaintext: func() bool { return !tlsOnly }, // Without mandatory TLS, nodes may have no certificates.
	}
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
	}}
	if tlsOnly {
		header = header.Clone()
		if header == nil {
			header = make(http.Header)
		}
		header.Set("Authorization", "Bearer "+c.Keyring().ServingSecrets()[0])
	}
	var problem error
	for _, address := range addresses {
		resp, err := roundTrip(ctx, &client, method, "http://"+address+path, header, body)
		if err == nil || errors.Is(err, errTooLong) {
			return resp, err
		}
		problem = err
	}
	if gateways.AreNeeded && gateways.AreAllMissing() { // Clients would retry an Unavailable error instead of showing it.
		return nil, status.Error(codes.FailedPrecondition, gateways.Problem())
	}
	const notLoaded = "the model has not responded yet; an idle model must be loaded first, so retry"
	if ctx.Err() != nil && isLastAttempt { // An Unavailable error would suggest that the cluster is down.
		return nil, status.Error(codes.Aborted, notLoaded)
	}
	if ctx.Err() != nil {
		return nil, consensus.Redirect(notLoaded, c.Config().Address)
	}
	return nil, consensus.Redirect("no gateway is reachable: "+problem.Error(), c.Config().Address)
}

func roundTrip(ctx context.Context, client *http.Client, method, address string, header http.Header, body []byte) (*gatewayResponse, error) {
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		request.Header = header
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if len(content) > maxResponseBytes {
		return nil, errTooLong
	}
	return &gatewayResponse{response.StatusCode, response.Header, content}, err
}

// grpcCode maps a gateway's HTTP status to a gRPC code.
func grpcCode(code int) codes.Code {
	switch code {
	case http.StatusNotFound:
		return codes.NotFound
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return codes.ResourceExhausted // Clients would take Unavailable as a lost leadership.
	}
	if code >= http.StatusInternalServerError {
		return codes.Internal
	}
	return codes.InvalidArgument
}

// gatewayStats is the response of a gateway's statistics endpoint for one version. See package serve.
type gatewayStats struct {
	Count   uint64 `json:"inference_count"`
	Details struct {
		Drifted         []columnDrift      `json:"drifted_inputs"`
		Prediction      *columnDrift       `json:"drifted_prediction"`
		MeasuredOutputs bool               `json:"measured_outputs"`
		Records         uint64             `json:"drift_records"`
		Since           time.Time          `json:"drift_since"`
		Measured        uint32             `json:"measured_inputs"`
		Unmeasured      []string           `json:"unmeasured_inputs"`
		Missing         map[string]float64 `json:"missing_values"`
		Unknown         map[string]float64 `json:"unknown_values"`
		Scores          []struct {
			UpTo  float64 `json:"up_to"`
			Count uint64  `json:"count"`
		} `json:"scores"`
		measure.Report
	} `json:"weir"`
}

type columnDrift struct {
	Input  string  `json:"input"`
	PSI    float64 `json:"psi"`
	Detail string  `json:"detail"`
}

func (d columnDrift) proto() *weirv1.InputDrift {
	return &weirv1.InputDrift{Name: d.Input, Psi: d.PSI, Detail: d.Detail}
}

// ShowRecords fetches the input and prediction statistics of a deployment through a gateway.
func (h Handler) ShowRecords(ctx context.Context, request *weirv1.ShowRecordsRequest) (*weirv1.ShowRecordsResponse, error) {
	c := h.newCall(ctx)
	d, err := c.findDeployment(ctx, request.GetName())
	if err != nil {
		return nil, err
	}
	return c.records(ctx, d)
}

func (c *call) records(ctx context.Context, d *weirv1.Deployment) (*weirv1.ShowRecordsResponse, error) {
	response := &weirv1.ShowRecordsResponse{}
	var current *weirv1.RecordFigures
	var since time.Time
	for i, v := range []*weirv1.ServedVersion{deploy.CurrentVersion(d), d.Trial.GetVersion()} {
		if v == nil || v.Point != "" {
			continue
		}
		resp, err := c.callGateway(ctx, http.MethodGet, sample.ModelPath(d.Name+"@"+strconv.FormatUint(v.Version, 10))+"/stats", nil, nil)
		if err != nil {
			return nil, err
		}
		var stats struct {
			Models []gatewayStats `json:"model_stats"`
		}
		if resp.code != http.StatusOK || json.Unmarshal(resp.body, &stats) != nil || len(stats.Models) == 0 {
			continue // The version is not being served.
		}
		response.Versions = append(response.Versions, statsToProto(v, &stats.Models[0]))
		if i == 0 {
			current, since = response.Versions[0], stats.Models[0].Details.Since
		}
	}
	lacksReference := d.Runtime != "" && c.importedBaseline(ctx, d.Prefix) == nil
	response.Drift, response.Summary = driftsummary.Summarize(current, since, d.Settings.GetDrift().GetMute(), lacksReference)
	if d.Point != "" {
		response.Summary = "Drift is not measured: the deployment serves checkpoints of a training job."
	}
	return response, nil
}

func statsToProto(v *weirv1.ServedVersion, stats *gatewayStats) *weirv1.RecordFigures {
	f := &weirv1.RecordFigures{
		Model: v.Model, Version: v.Version, Records: stats.Count, MeasuredOutputs: stats.Details.MeasuredOutputs,
		Missing: stats.Details.Missing, Unknown: stats.Details.Unknown, Metrics: make(map[string]*weirv1.RecordMean),
		DriftRecords: stats.Details.Records, MeasuredInputs: stats.Details.Measured, UnmeasuredInputs: stats.Details.Unmeasured,
	}
	for _, d := range stats.Details.Drifted {
		f.Drifted = append(f.Drifted, d.proto())
	}
	if d := stats.Details.Prediction; d != nil {
		f.DriftedPrediction, f.PredictionDrift = d.proto(), d.PSI
	}
	for _, s := range stats.Details.Scores {
		f.Scores = append(f.Scores, &weirv1.ScoreCount{UpTo: s.UpTo, Records: s.Count})
	}
	for name, m := range stats.Details.Metrics {
		f.Metrics[name] = meanOf(m)
	}
	for _, column := range slices.Sorted(maps.Keys(stats.Details.Slices)) {
		values := stats.Details.Slices[column]
		for _, value := range slices.SortedFunc(maps.Keys(values), func(a, b string) int {
			return cmp.Or(cmp.Compare(values[b].Records, values[a].Records), cmp.Compare(a, b))
		}) {
			s := values[value]
			slice := &weirv1.RecordSlice{
				Column: column, Value: value, Records: s.Records, Prediction: meanOf(s.Score), Metrics: make(map[string]*weirv1.RecordMean),
			}
			for name, m := range s.Metrics {
				slice.Metrics[name] = meanOf(m)
			}
			f.Slices = append(f.Slices, slice)
		}
	}
	return f
}

func meanOf(m measure.Mean) *weirv1.RecordMean {
	return &weirv1.RecordMean{Records: m.Count, Mean: m.Mean}
}
