package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/serve/sample"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// DescribeModel says what a model takes and answers, with a record that it has not learned from.
func (s *controlService) DescribeModel(ctx context.Context, request *weirv1.DescribeModelRequest) (*weirv1.DescribeModelResponse, error) {
	t := callOf(ctx).term
	var found *askedModel
	var err error
	if known := t.read(ctx, func(m *state.Machine) { found, err = findAsked(m, request.GetModel()) }); known != nil {
		return nil, known
	}
	if err != nil {
		return nil, err
	}
	signature, spec, schema, err := t.describe(ctx, found.prefix)
	if err != nil {
		return nil, err
	}
	record, from := t.exampleRecord(ctx, found.run, signature, schema, int(request.GetRecord()))
	response := sample.Describe(signature, schema, record)
	if schema != nil {
		response.About = sample.About(*spec, *schema)
	}
	response.Model, response.Version, response.Source = found.model, found.version, from
	if record != nil && schema != nil {
		response.Truth = record[schema.Label]
	}
	host := ""
	t.store.view(func(m *state.Machine) {
		if gateways := m.Gateways(1); len(gateways) > 0 {
			host = gateways[0]
		}
	})
	sample.AddCommands(response, request.GetModel(), host, modelPath(request.GetModel()))
	return response, nil
}

// askedModel is the version that a name means.
type askedModel struct {
	model       string
	version     uint64
	prefix, run string
}

// findAsked looks up "digits@3", or a deployment or model by its name alone.
func findAsked(m *state.Machine, written string) (*askedModel, error) {
	base, _, hasVersion := strings.Cut(written, "@")
	if d, err := m.FindDeployment(base); err == nil && !hasVersion && state.InPlace(d) != nil {
		v := state.InPlace(d)
		found := &askedModel{model: v.Model, version: v.Version, prefix: v.Prefix}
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
		return nil, refusal(err)
	}
	var exported model.Exported
	if err := json.Unmarshal([]byte(use.Value), &exported); err != nil {
		return nil, err
	}
	found := &askedModel{model: exported.Name, version: exported.Version, prefix: exported.Prefix}
	found.run = runOf(m, found)
	return found, nil
}

// runOf returns the id of the run that has made a version, or "".
func runOf(m *state.Machine, of *askedModel) string {
	for _, v := range m.Models(of.model) {
		if v.Version == of.version {
			return v.RunId
		}
	}
	return ""
}

// describe reads what a registered version takes and gives, its settings, and the schema of its data; these two are nil for a model from
// elsewhere.
func (t *term) describe(ctx context.Context, prefix string) (*model.Signature, *model.Spec, *model.Schema, error) {
	content, err := t.blobs.Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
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
func (t *term) exampleRecord(ctx context.Context, runID string, signature *model.Signature, schema *model.Schema, wanted int) (record map[string]string, from string) {
	if schema == nil {
		return nil, "Synthetic values: an imported model has no information about its training data."
	}
	const usual = "Typical values: the coordinator cannot read a record of the dataset."
	ctx, cancel := context.WithTimeout(ctx, exampleTime)
	defer cancel()
	if runID == "" {
		return nil, usual
	}
	run, err := t.loadRun(ctx, runID)
	if err != nil {
		return nil, usual
	}
	columns := []string{schema.Label}
	for _, port := range signature.Inputs {
		columns = append(columns, port.Name)
	}
	listed, err := cas.In(t.blobs).Files(ctx, run)
	if err != nil {
		return nil, usual
	}
	store := t.storeOfRun(run)
	store.AllowFiles(listed)
	files := source.New(store, listed).Within(t.accessOfRun(run))
	for _, data := range t.dataOf(ctx, run, schema.Label) {
		data.BadRecords = 0 // Else they would be counted first.
		var records [][]string
		err := dataloader.ReadTexts(ctx, files.Of(data), data, columns, func(fields []string) error {
			if records = append(records, append([]string(nil), fields...)); len(records) == wanted%exampleRecords+1 {
				return errEnoughRecords
			}
			return nil
		})
		if len(records) == 0 {
			t.logger.Debug("no example record for the model", "run", run.Number, "error", err)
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
func (t *term) dataOf(ctx context.Context, run *weirv1.Run, label string) (found []dataloader.Dataset) {
	for _, matches := range []func(workflow.Traits) bool{
		func(traits workflow.Traits) bool { return traits.Scores && !traits.Compares },
		func(traits workflow.Traits) bool { return traits.Compares },
		workflow.Traits.BuiltInLoop,
	} {
		for _, step := range run.Steps {
			if !matches(workflow.TraitsOf(step.Operator)) {
				continue
			}
			config, err := cas.In(t.storeOfRun(run)).Resolve(ctx, step.Config)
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
func (s *controlService) Predict(ctx context.Context, request *weirv1.PredictRequest) (*weirv1.PredictResponse, error) {
	t := callOf(ctx).term
	var found *askedModel
	var err error
	if known := t.read(ctx, func(m *state.Machine) { found, err = findAsked(m, request.GetModel()) }); known != nil {
		return nil, known
	}
	if err != nil {
		return nil, err
	}
	signature, _, _, err := t.describe(ctx, found.prefix)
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
		t.store.view(func(m *state.Machine) { deployed = len(m.Deployments(request.Model)) > 0 })
		if !deployed { // The newest version answers, whether it is deployed or not.
			address = modelPath(found.model + "@" + strconv.FormatUint(found.version, 10))
		}
	}
	shadowed := false
	t.store.view(func(m *state.Machine) { shadowed = m.Shadowed(request.GetModel()) })
	if shadowed { // Gateways see all teams in a coordinator's request, so that deployment's model would answer.
		return nil, status.Errorf(codes.FailedPrecondition, "%s: another team has a deployment with this name; "+
			"use 'weir predict' or a gateway, or deploy the model under another name", found.model)
	}
	began := time.Now()
	a, err := t.askGateway(ctx, http.MethodPost, address+"/infer", header, body)
	if err != nil {
		return nil, err
	}
	if a.code != http.StatusOK {
		return nil, status.Error(answerCode(a.code), sample.Refusal(a.body))
	}
	took := time.Since(began)
	// In a trial another version may have answered. Its classes are its own.
	if version, err := strconv.ParseUint(a.header.Get("Weir-Version"), 10, 64); err == nil && version != found.version {
		t.store.view(func(m *state.Machine) {
			if other, err := findAsked(m, found.model+"@"+strconv.FormatUint(version, 10)); err == nil {
				found = other
			}
		})
		if signature, _, _, err = t.describe(ctx, found.prefix); err != nil {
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
