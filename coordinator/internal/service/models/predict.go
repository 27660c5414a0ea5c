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
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/consensus"
	"github.com/weir-ml/weir/coordinator/internal/driftsummary"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/serve/sample"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/measure"
	"github.com/weir-ml/weir/workflow"
)

// DescribeModel says what a model takes and answers, with a record that it has not learned from.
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
	record, from := c.exampleRecord(ctx, found.run, signature, schema, int(request.GetRecord()))
	response := sample.Describe(signature, schema, record)
	if schema != nil {
		response.About = sample.About(*spec, *schema)
	}
	response.Model, response.Version, response.Source = found.model, found.version, from
	if record != nil && schema != nil {
		response.Truth = record[schema.Label]
	}
	host := ""
	c.View(func(m *state.Machine) {
		if gateways := m.Gateways(1); len(gateways) > 0 {
			host = gateways[0]
		}
	})
	sample.AddCommands(response, request.GetModel(), host, modelPath(request.GetModel()))
	return response, nil
}

// resolvedModel is the version that a name means.
type resolvedModel struct {
	model       string
	version     uint64
	prefix, run string
}

// resolveModel looks up "digits@3", or a deployment or model by its name alone.
func resolveModel(m *state.Machine, written string) (*resolvedModel, error) {
	base, _, hasVersion := strings.Cut(written, "@")
	if d, err := m.FindDeployment(base); err == nil && !hasVersion && state.InPlace(d) != nil {
		v := state.InPlace(d)
		found := &resolvedModel{model: v.Model, version: v.Version, prefix: v.Prefix}
		found.run = runOf(m, found)
		return found, nil
	}
	if !hasVersion {
		written += "@" + workflow.Latest
	}
	name, ok := workflow.ParseName(written)
	if !ok {
		return nil, status.Errorf(codes.InvalidArgument, "invalid model %q; expected a name such as digits, digits@3 or digits@champion", written)
	}
	use, err := m.Find(state.KindModel, name)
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

// runOf returns the id of the run that has made a version, or "".
func runOf(m *state.Machine, of *resolvedModel) string {
	for _, v := range m.Models(of.model) {
		if v.Version == of.version {
			return v.RunId
		}
	}
	return ""
}

// describe reads what a registered version takes and gives, its settings, and the schema of its data; these two are nil for a model from
// elsewhere.
func (c *call) describe(ctx context.Context, prefix string) (*model.Signature, *model.Spec, *model.Schema, error) {
	content, err := c.Blobs().Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil, nil, err
	}
	signature, err := model.ReadSignature(content)
	if err != nil {
		return nil, nil, nil, err
	}
	var described struct {
		Signature json.RawMessage `json:"signature"`
		Spec      *model.Spec     `json:"spec"`
		Schema    *model.Schema   `json:"schema"`
	}
	if err := json.Unmarshal(content, &described); err != nil {
		return nil, nil, nil, err
	}
	if described.Signature != nil || described.Spec == nil {
		return signature, nil, nil, nil
	}
	return signature, described.Spec, described.Schema, nil
}

const (
	// exampleRecords is how many records of the data can be seen, and exampleTime bounds the search for them.
	exampleRecords = 100
	exampleTime    = 2 * time.Second
)

// errEnoughRecords ends the reading of a file.
var errEnoughRecords = errors.New("enough records")

// exampleRecord returns a record of the data that the run of a model had, with the label, and says in a sentence where it is from. What
// cannot be read from here is replaced by usual values.
func (c *call) exampleRecord(ctx context.Context, runID string, signature *model.Signature, schema *model.Schema, wanted int) (record map[string]string, from string) {
	if schema == nil {
		return nil, "Synthetic values: an imported model has no information about its training data."
	}
	const usual = "Typical values: the coordinator cannot read a record of the dataset."
	ctx, cancel := context.WithTimeout(ctx, exampleTime)
	defer cancel()
	if runID == "" {
		return nil, usual
	}
	run, err := c.runs().Load(ctx, runID)
	if err != nil {
		return nil, usual
	}
	columns := []string{schema.Label}
	for _, port := range signature.Inputs {
		columns = append(columns, port.Name)
	}
	listed, err := cas.In(c.Blobs()).Files(ctx, run)
	if err != nil {
		return nil, usual
	}
	store := ownership.StoreOfRun(c.Term, run)
	store.AllowFiles(listed)
	files := source.New(store, listed).Within(ownership.AccessOfRun(c.Term, run))
	for _, data := range c.dataOf(ctx, run, schema.Label) {
		data.BadRecords = 0 // Else they would be counted first.
		var records [][]string
		err := dataloader.ReadTexts(ctx, files.Of(data), data, columns, func(fields []string) error {
			if records = append(records, append([]string(nil), fields...)); len(records) == wanted%exampleRecords+1 {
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
			return record, "This example is a record from the training set."
		}
		return record, "This example is a record that was not used for training."
	}
	return nil, usual
}

// dataOf returns the data sets with a label that the steps of a run have read: those first on which a model was scored.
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
			config, err := cas.In(ownership.StoreOfRun(c.Term, run)).Resolve(ctx, step.Config)
			if err != nil {
				continue
			}
			var settings struct{ Data dataloader.Dataset }
			if json.Unmarshal([]byte(config), &settings) != nil || settings.Data.Schema.Label != label || len(settings.Data.Files) == 0 {
				continue
			}
			if s := settings.Data.Selection; s != nil && s.Test && s.From > 0 {
				continue // Its records come behind all others, and a large file takes long.
			}
			found = append(found, settings.Data)
		}
	}
	return found
}

// Predict asks a gateway about a few records.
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
	body, err := sample.Request(signature, request.GetRecords())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	header := http.Header{"Content-Type": {"application/json"}}
	if request.GetKey() != "" {
		header.Set("Weir-Key", request.Key)
	}
	address := modelPath(request.GetModel())
	if !strings.Contains(request.GetModel(), "@") {
		deployed := false
		c.View(func(m *state.Machine) { deployed = len(m.Deployments(request.Model)) > 0 })
		if !deployed { // The newest version answers, whether it is deployed or not.
			address = modelPath(found.model + "@" + strconv.FormatUint(found.version, 10))
		}
	}
	shadowed := false
	c.View(func(m *state.Machine) { shadowed = m.Shadowed(request.GetModel()) })
	if shadowed { // Gateways see all teams in a coordinator's request, so that deployment's model would answer.
		return nil, status.Errorf(codes.FailedPrecondition, "%s: another team has a deployment with this name; "+
			"use 'weir predict' or a gateway, or deploy the model under another name", found.model)
	}
	began := time.Now()
	a, err := c.callGateway(ctx, http.MethodPost, address+"/infer", header, body)
	if err != nil {
		return nil, err
	}
	if a.code != http.StatusOK {
		return nil, status.Error(grpcCode(a.code), sample.Refusal(a.body))
	}
	took := time.Since(began)
	// In a trial another version may have answered. Its classes are its own.
	if version, err := strconv.ParseUint(a.header.Get("Weir-Version"), 10, 64); err == nil && version != found.version {
		c.View(func(m *state.Machine) {
			if other, err := resolveModel(m, found.model+"@"+strconv.FormatUint(version, 10)); err == nil {
				found = other
			}
		})
		if signature, _, _, err = c.describe(ctx, found.prefix); err != nil {
			return nil, err
		}
	}
	response, err := sample.Answer(signature, a.body)
	if err != nil {
		return nil, err
	}
	response.Model, response.Version, response.Seconds = found.model, found.version, took.Seconds()
	return response, nil
}

const (
	// gatewayTimeout bounds a question to a gateway. Callers of the leader give up a second later, see package control, and come back: a model
	// that nobody has asked for long may take several questions to load.
	gatewayTimeout = 4 * time.Second
	// maxAnswerBytes bounds what is read of an answer.
	maxAnswerBytes = 32 << 20
	// maxGatewayAttempts is how many are tried one after the other.
	maxGatewayAttempts = 3
)

// gatewayResponse is what a gateway has said.
type gatewayResponse struct {
	code   int
	header http.Header
	body   []byte
}

// errTooLong says that an answer is no use.
var errTooLong = status.Errorf(codes.OutOfRange, "the response exceeds %d bytes; send fewer records, or send the request directly to a gateway", maxAnswerBytes)

// callGateway sends a request to a gateway of the cluster, as any client would, and to the next one if a connection fails. Predictions have no
// effects, so they may be asked twice. Its errors never have the code Unavailable alone: that means that another coordinator leads.
func (c *call) callGateway(ctx context.Context, method, path string, header http.Header, body []byte) (*gatewayResponse, error) {
	var addresses []string
	closed := false
	c.View(func(m *state.Machine) { addresses, closed = m.Gateways(maxGatewayAttempts), m.Access().GetTlsOnly() })
	if len(addresses) == 0 {
		return nil, status.Error(codes.FailedPrecondition, "no connected node runs a gateway; start one with 'weir agent'")
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	dialer := pki.Dialer{
		Keys: pki.KeyringOf(c.Keyring().Current()), Roles: []pki.Role{pki.Node}, Dial: c.Config().Dial,
		Older: func() bool { return !closed }, // Nodes of such a cluster may have no certificates.
	}
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
	}}
	if closed {
		if header = header.Clone(); header == nil {
			header = make(http.Header)
		}
		header.Set("Authorization", "Bearer "+c.Keyring().ServingSecrets()[0])
	}
	var problem error
	for _, address := range addresses {
		a, err := roundTrip(ctx, &client, method, "http://"+address+path, header, body)
		if err == nil || errors.Is(err, errTooLong) {
			return a, err
		}
		problem = err
	}
	if ctx.Err() != nil {
		return nil, consensus.Redirect("the model has not responded yet; an idle model must be loaded first", c.Config().Address)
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
	content, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes+1))
	if len(content) > maxAnswerBytes {
		return nil, errTooLong
	}
	return &gatewayResponse{response.StatusCode, response.Header, content}, err
}

// modelPath returns where gateways answer for a model: "digits", "digits@3" or "digits@champion".
func modelPath(name string) string {
	name, version, hasVersion := strings.Cut(name, "@")
	if !hasVersion {
		return "/v2/models/" + url.PathEscape(name)
	}
	return "/v2/models/" + url.PathEscape(name) + "/versions/" + url.PathEscape(version)
}

// grpcCode translates what a gateway says into a code of gRPC.
func grpcCode(code int) codes.Code {
	switch code {
	case http.StatusNotFound:
		return codes.NotFound
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return codes.ResourceExhausted // Unavailable would say that this coordinator does not lead.
	}
	if code >= http.StatusInternalServerError {
		return codes.Internal
	}
	return codes.InvalidArgument
}

// gatewayStats are what a gateway tells of a version, see package serve.
type gatewayStats struct {
	Count   uint64 `json:"inference_count"`
	Details struct {
		Drifted []struct {
			Input  string  `json:"input"`
			PSI    float64 `json:"psi"`
			Detail string  `json:"detail"`
		} `json:"drifted_inputs"`
		Records    uint64             `json:"drift_records"`
		Since      time.Time          `json:"drift_since"`
		Measured   uint32             `json:"measured_inputs"`
		Unmeasured []string           `json:"unmeasured_inputs"`
		Prediction float64            `json:"prediction_drift"`
		Missing    map[string]float64 `json:"missing_values"`
		Unknown    map[string]float64 `json:"unknown_values"`
		Scores     []struct {
			UpTo  float64 `json:"up_to"`
			Count uint64  `json:"count"`
		} `json:"scores"`
		measure.Told
	} `json:"weir"`
}

// ShowRecords asks the processes of a deployment, by way of a gateway, what they know of the records.
func (h Handler) ShowRecords(ctx context.Context, request *weirv1.ShowRecordsRequest) (*weirv1.ShowRecordsResponse, error) {
	c := h.newCall(ctx)
	d, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.Deployment, error) { return m.FindDeployment(request.GetName()) })
	if err != nil {
		return nil, leader.UserError(err)
	}
	response := &weirv1.ShowRecordsResponse{}
	var current *weirv1.RecordFigures
	var since time.Time
	for i, v := range []*weirv1.ServedVersion{state.InPlace(d), d.Trial.GetVersion()} {
		if v == nil || v.Point != "" {
			continue
		}
		a, err := c.callGateway(ctx, http.MethodGet, modelPath(d.Name+"@"+strconv.FormatUint(v.Version, 10))+"/stats", nil, nil)
		if err != nil {
			return nil, err
		}
		var told struct {
			Models []gatewayStats `json:"model_stats"`
		}
		if a.code != http.StatusOK || json.Unmarshal(a.body, &told) != nil || len(told.Models) == 0 {
			continue // A version that does not answer knows nothing.
		}
		response.Versions = append(response.Versions, figuresOf(v, &told.Models[0]))
		if i == 0 {
			current, since = response.Versions[0], told.Models[0].Details.Since
		}
	}
	response.Drift, response.Summary = driftsummary.Of(current, since, d.Runtime != "")
	if d.Point != "" {
		response.Summary = "Drift is not measured: the deployment serves checkpoints of a training job."
	}
	return response, nil
}

func figuresOf(v *weirv1.ServedVersion, told *gatewayStats) *weirv1.RecordFigures {
	f := &weirv1.RecordFigures{
		Model: v.Model, Version: v.Version, Records: told.Count, PredictionDrift: told.Details.Prediction,
		Missing: told.Details.Missing, Unknown: told.Details.Unknown, Metrics: make(map[string]*weirv1.RecordMean),
		DriftRecords: told.Details.Records, MeasuredInputs: told.Details.Measured, UnmeasuredInputs: told.Details.Unmeasured,
	}
	for _, d := range told.Details.Drifted {
		f.Drifted = append(f.Drifted, &weirv1.InputDrift{Name: d.Input, Psi: d.PSI, Detail: d.Detail})
	}
	for _, s := range told.Details.Scores {
		f.Scores = append(f.Scores, &weirv1.ScoreCount{UpTo: s.UpTo, Records: s.Count})
	}
	for name, m := range told.Details.Metrics {
		f.Metrics[name] = meanOf(m)
	}
	for _, column := range slices.Sorted(maps.Keys(told.Details.Slices)) {
		values := told.Details.Slices[column]
		for _, value := range slices.SortedFunc(maps.Keys(values), func(a, b string) int {
			return cmp.Or(cmp.Compare(values[b].Records, values[a].Records), cmp.Compare(a, b))
		}) {
			s := values[value]
			slice := &weirv1.RecordSlice{Column: column, Value: value, Records: s.Records, Prediction: meanOf(s.Score), Metrics: make(map[string]*weirv1.RecordMean)}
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
